/**
 * Standard output and error for a program that shares them with other processes.
 *
 * Whether a pipe blocks is a property that all its writers share. Node.js clears it on the first access to
 * `process.stdout` or `process.stderr`, even from its own modules, and the other writers then fail with EAGAIN.
 * Spawning a child sets it again, and a full pipe then stalls the event loop. The streams of this file never
 * change that mode, and work in either.
 */
import { fstatSync, write } from 'node:fs';
import nodeProcess from 'node:process';
import { Writable } from 'node:stream';
import { nodeClock } from './clock.ts';

/** Interval between writes to a full pipe that another process has made non-blocking. */
const retryMs = 5;

/**
 * Replaces `process.stdout` and `process.stderr` if they are pipes or sockets. Call it before their first
 * use, and only in a program of our own. `process.exit` discards what has not been written yet.
 * Standard error drops what it cannot write, without an error.
 */
export function preserveOutputPipes(): void {
  // Windows has no such mode.
  if (nodeProcess.platform === 'win32') return;
  const [output, errors] = [pipeOf(1), pipeOf(2)];
  const fromStderr = new WeakSet<Buffer>();
  const stdout = pipeStream(1, (chunk) => fromStderr.has(chunk));
  if (output !== undefined) replace('stdout', stdout);
  if (errors === undefined) return;
  // After `2>&1`, a single queue keeps the lines in order.
  const forward = (chunk: Buffer, _encoding: string, done: () => void): void => {
    fromStderr.add(chunk);
    stdout.write(chunk);
    done();
  };
  replace('stderr', errors === output ? new Writable({ write: forward }) : pipeStream(2, () => true));
}

/** Identifies the pipe or socket behind a descriptor. Returns undefined for a file or a terminal. */
function pipeOf(fd: number): string | undefined {
  const stats = fstatSync(fd, { bigint: true });
  if (!stats.isFIFO() && !stats.isSocket()) return undefined;
  // Some systems give sockets no inode number.
  return stats.ino === 0n ? `descriptor ${fd}` : `${stats.dev}:${stats.ino}`;
}

function replace(name: 'stdout' | 'stderr', stream: Writable): void {
  const value = Object.assign(stream, { fd: name === 'stdout' ? 1 : 2 });
  Object.defineProperty(nodeProcess, name, { value, configurable: true, enumerable: true });
}

/** Writes in the thread pool, so that a full pipe blocks only one of its threads. */
function pipeStream(fd: number, mayDrop: (chunk: Buffer) => boolean): Writable {
  return new Writable({
    writev: (pieces, done) => {
      const chunks: Buffer[] = pieces.map(({ chunk }) => chunk);
      writeAll(fd, Buffer.concat(chunks), (error) => done(chunks.every(mayDrop) ? undefined : error));
    },
  });
}

/** Like a blocking write, this waits for as long as the reader keeps the pipe open. */
function writeAll(fd: number, bytes: Buffer, done: (error?: Error) => void): void {
  if (bytes.length === 0) {
    done();
    return;
  }
  write(fd, bytes, (error, count) => {
    if (error?.code === 'EAGAIN') nodeClock.after(retryMs, () => writeAll(fd, bytes, done));
    else if (error !== null) done(error);
    else writeAll(fd, bytes.subarray(count), done);
  });
}
