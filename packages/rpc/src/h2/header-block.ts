/** Reassembles a header block from a HEADERS frame and its CONTINUATION frames. */

import type { H2Limits } from './connection-limits.ts';
import { ErrorCode } from './frames.ts';
import { ConnectionError } from './h2-errors.ts';

export class HeaderBlock {
  readonly streamId: number;
  /** Whether the HEADERS frame had END_STREAM. */
  readonly endStream: boolean;
  private readonly limits: H2Limits;
  private readonly parts: Buffer[];
  private sizeBytes: number;

  constructor(streamId: number, endStream: boolean, first: Buffer, limits: H2Limits) {
    this.streamId = streamId;
    this.endStream = endStream;
    this.limits = limits;
    this.parts = [first];
    this.sizeBytes = first.length;
  }

  /**
   * Appends a fragment. Exceeding a limit throws ConnectionError, because skipping a block would
   * desynchronize HPACK.
   */
  add(part: Buffer): void {
    this.parts.push(part);
    this.sizeBytes += part.length;
    if (this.parts.length > this.limits.continuationsMax || this.sizeBytes > this.limits.headerBlockBytesMax) {
      throw new ConnectionError(ErrorCode.enhanceYourCalm, 'header block too large');
    }
  }

  /** Returns the complete block. */
  bytes(): Buffer {
    return Buffer.concat(this.parts);
  }
}
