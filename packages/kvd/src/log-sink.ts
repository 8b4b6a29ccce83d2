/**
 * Writes log lines synchronously to a file, stdout or stderr. Lines that cannot be written are
 * dropped, because a full log disk or a missing reader must not stop the member from serving. The
 * number of dropped lines is logged once writes succeed again.
 */
import { closeSync, constants, fstatSync, mkdirSync, openSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';

/** A destination for log lines. */
export interface LogSink {
  write(line: string): void;
}

/** Maximum time that a write waits for a slow pipe reader. */
const pipeTimeoutMs = 1_000;
const pipeRetryMs = 10;
const { O_WRONLY, O_APPEND, O_CREAT, O_NONBLOCK = 0 } = constants;

export interface FileSinkOptions {
  /**
   * `stdout`, `stderr`, or a file path. A file is opened for appending, and created with mode 0600.
   */
  readonly output: string;
  /** Called with the number of dropped lines when writes succeed again. */
  readonly onResumed?: (dropped: number) => void;
  /** Reports a failed write with the bytes that were not written. */
  readonly onDropped?: (unwritten: Buffer, error: Error) => void;
  /** Whether another writer may have left an unterminated line in the output. Defaults to false. */
  readonly mayBeTorn?: () => boolean;
  /** Replaces fs.writeSync in tests. */
  readonly write?: (fd: number, bytes: Buffer) => number;
}

export class FileSink implements LogSink {
  readonly fd: number;
  readonly #onResumed: FileSinkOptions['onResumed'];
  readonly #onDropped: FileSinkOptions['onDropped'];
  readonly #write: (fd: number, bytes: Buffer) => number;
  readonly #mayBeTorn: () => boolean;
  #dropped = 0;
  /** Whether the output ends with the partial text of a dropped line. */
  #isTorn = false;

  /** Throws the node:fs error if the file cannot be opened. */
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
    const failure = this.#writeFully(bytes);
    if (failure !== undefined) {
      this.#dropped++;
      this.#onDropped?.(bytes.subarray(Math.max(failure.written, separator.length)), failure.error);
      return;
    }
    const dropped = this.#dropped;
    this.#dropped = 0;
    if (dropped > 0) this.#onResumed?.(dropped);
  }

  /** Closes its descriptor. Standard output and standard error stay open. */
  close(): void {
    if (this.fd > 2) closeSync(this.fd);
  }

  #writeFully(bytes: Buffer): { readonly written: number; readonly error: Error } | undefined {
    // Waiting blocks the event loop, so do not wait again while lines are being dropped.
    let retries = this.#dropped > 0 ? 0 : pipeTimeoutMs / pipeRetryMs;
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
  if (output === 'stdout' || output === 'stderr') return openStream(output);
  mkdirSync(dirname(output), { recursive: true });
  try {
    // O_NONBLOCK keeps a hung pipe reader from stalling the member, and a missing reader from
    // stalling startup.
    return openSync(output, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK, 0o600);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENXIO') throw error;
    throw new Error(`${output} is a socket, or a pipe without a reader`, { cause: error });
  }
}

function openStream(name: 'stdout' | 'stderr'): number {
  const fd = name === 'stdout' ? 1 : 2;
  try {
    // On Linux, reopening a pipe gives it flags that are independent of the other processes that share it.
    if (fstatSync(fd).isFIFO()) return openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_NONBLOCK);
  } catch {
    // The system has no /proc, or the pipe belongs to another user.
  }
  // The first access to a standard stream makes its pipe or socket non-blocking, also for those processes.
  return process[name].fd;
}
