/**
 * The connection preface (RFC 9113, 3.4), with the initial settings and connection window of each
 * side.
 */

import { type H2Limits, initialWindowOf } from './connection-limits.ts';
import type { ControlFrames } from './control-writer.ts';
import { ErrorCode, prefaceText, Setting, windowDefault } from './frames.ts';
import { ConnectionError } from './h2-errors.ts';
import type { Output } from './output.ts';

const preface = Buffer.from(prefaceText, 'latin1');

/** The maximum value of a setting, which is treated as unlimited. */
const noLimit = 0xffff_ffff;

/** Writes the client preface. `control` must write to `output`, which must be empty. */
export function writeClientPreface(output: Output, control: ControlFrames, limits: H2Limits): void {
  output.append(preface);
  control.settings([
    [Setting.enablePush, 0],
    [Setting.initialWindowSize, limits.streamWindowBytes],
    [Setting.maxHeaderListSize, limits.headerListBytesMax],
  ]);
  control.windowUpdate(0, limits.connectionWindowBytes - windowDefault);
}

/** Writes the server preface. */
export function writeServerPreface(control: ControlFrames, limits: H2Limits, maxConcurrentStreams: number): void {
  control.settings([
    // Omit the setting if unlimited (RFC 9113, 6.5.2). Some clients open as many streams as it
    // allows.
    ...(maxConcurrentStreams === noLimit ? [] : [[Setting.maxConcurrentStreams, maxConcurrentStreams] as const]),
    [Setting.initialWindowSize, initialWindowOf(limits)],
    [Setting.maxHeaderListSize, limits.headerListBytesMax],
  ]);
  control.windowUpdate(0, limits.connectionWindowBytes - windowDefault);
}

/** Validates the client preface incrementally. */
export class PrefaceReader {
  private seenBytes = 0;

  /** Whether the whole preface has arrived. */
  get isDone(): boolean {
    return this.seenBytes === preface.length;
  }

  /**
   * Consumes the preface and returns the offset of the frames in `chunk`. Throws ConnectionError on
   * a mismatch.
   */
  read(chunk: Buffer): number {
    const count = Math.min(preface.length - this.seenBytes, chunk.length);
    if (chunk.compare(preface, this.seenBytes, this.seenBytes + count, 0, count) !== 0) {
      throw new ConnectionError(ErrorCode.protocolError, 'invalid HTTP/2 connection preface');
    }
    this.seenBytes += count;
    return count;
  }
}
