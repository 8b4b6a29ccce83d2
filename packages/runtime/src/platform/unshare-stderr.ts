/** Keeps kvd from changing the mode of a standard error pipe that other programs write to as well. */
import { closeSync, constants, fstatSync, openSync, readFileSync } from 'node:fs';
import { libcFunction } from '@quorate/base/libc';

const F_SETFL = 4;

/**
 * Replaces a standard error pipe with a non-blocking descriptor of its own, on Linux. On Node.js 24,
 * loading koffi opens `process.stderr`, which makes the shared pipe non-blocking. The other programs
 * would then fail with EAGAIN, so their mode is restored. Call this before anything else loads koffi.
 */
export async function unshareStderr(): Promise<void> {
  const pipe = reopenPipe();
  if (pipe === undefined) return;
  const fcntl = await libcFunction('int fcntl(int, int, ...)');
  const dup2 = await libcFunction('int dup2(int, int)');
  fcntl(2, F_SETFL, 'int', pipe.sharedFlags);
  dup2(pipe.fd, 2);
  closeSync(pipe.fd);
}

function reopenPipe(): { fd: number; sharedFlags: number } | undefined {
  try {
    if (!fstatSync(2).isFIFO()) return undefined;
    const [, flags] = /^flags:\s*(\d+)/m.exec(readFileSync('/proc/self/fdinfo/2', 'utf8'))!;
    const sharedFlags = Number.parseInt(flags!, 8);
    return { fd: openSync('/proc/self/fd/2', constants.O_WRONLY | constants.O_NONBLOCK), sharedFlags };
  } catch {
    // The system has no /proc, or the pipe belongs to another user.
    return undefined;
  }
}
