/**
 * Writes the log to a file, stdout or stderr, synchronously, and drops lines that cannot be
 * written. A full disk under the log, or a reader that went away, is no reason to stop serving
 * data. Their number is logged once lines can be written again.
 */
import { closeSync, constants, mkdirSync, openSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';

/** Somewhere to write lines to. */
export interface LogSink {
  write(line: string): void;
}

/** How long a line waits for a pipe whose reader is slow, and how often it tries. */
const pipePatienceMs = 1_000;
const pipeRetryMs = 10;

export interface FileSinkOptions {
  /** `stdout`, `stderr`, or the path of a file, which is appended to and made with mode 0600. */
  readonly output: string;
  /** Lines are written again after `dropped` of them were not. */
  readonly onResumed?: (dropped: number) => void;
  /** Reports a failed write with the bytes that were not written. */
  readonly onDropped?: (unwritten: Buffer, error: Error) => void;
  /** Whether another writer may have left a line there without an end. Default: never. */
  readonly mayBeTorn?: () => boolean;
  /** The call of node:fs; an argument for tests. */
  readonly write?: (fd: number, bytes: Buffer) => number;
}

export class FileSink implements LogSink {
  readonly fd: number;
  readonly #onResumed: FileSinkOptions['onResumed'];
  readonly #onDropped: FileSinkOptions['onDropped'];
  readonly #write: (fd: number, bytes: Buffer) => number;
  readonly #mayBeTorn: () => boolean;
  #dropped = 0;
  /** The last thing written is the beginning of a dropped line. */
  #isTorn = false;

  /** Throws the error of node:fs when the file cannot be opened. */
  constructor({ output, onResumed, onDropped, write = writeSync, mayBeTorn = () => false }: FileSinkOptions) {
    this.fd = openOutput(output);
    this.#onResumed = onResumed;
    this.#onDropped = onDropped;
    this.#write = write;
    this.#mayBeTorn = mayBeTorn;
  }

  write(line: string): void {
    const separator = this.#isTorn || this.#mayBeTorn() ? '\n' : '';
    const bytes = Buffer.from(separator + line);
    const failure = this.#writeWhole(bytes);
    if (failure !== undefined) {
      this.#dropped++;
      this.#onDropped?.(bytes.subarray(Math.max(failure.written, separator.length)), failure.error);
      return;
    }
    const dropped = this.#dropped;
    this.#dropped = 0;
    if (dropped > 0) this.#onResumed?.(dropped);
  }

  /** Nothing is written any more; standard output stays open for others. */
  close(): void {
    if (this.fd > 2) closeSync(this.fd);
  }

  #writeWhole(bytes: Buffer): { readonly written: number; readonly error: Error } | undefined {
    // After one line has timed out, the next is not waited for: waiting blocks the event loop.
    let retries = this.#dropped > 0 ? 0 : pipePatienceMs / pipeRetryMs;
    for (let done = 0; done < bytes.length; ) {
      try {
        done += this.#write(this.fd, bytes.subarray(done));
        this.#isTorn = done < bytes.length;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN' || retries-- <= 0)
          return { written: done, error: error as Error };
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pipeRetryMs);
      }
    }
    return undefined;
  }
}

function openOutput(output: string): number {
  if (output === 'stdout') return 1;
  if (output === 'stderr') return 2;
  mkdirSync(dirname(output), { recursive: true });
  const { O_WRONLY, O_APPEND, O_CREAT, O_NONBLOCK = 0 } = constants;
  try {
    // A pipe whose reader hangs must not hold up the member, and one without a reader not its
    // start.
    return openSync(output, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK, 0o600);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENXIO') throw error;
    throw new Error(`${output} is a socket, or a pipe without a reader`, { cause: error });
  }
}
