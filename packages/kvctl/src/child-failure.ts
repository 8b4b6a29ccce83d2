/**
 * Describes failures of the child processes that `watch` and `lock` run, with the messages of Go's
 * os/exec, which scripts may match.
 */
import type { ChildEnd } from '@quorate/standby/runner';
import { Exit } from './exit.ts';
import type { ByteString } from './text/bytes.ts';
import { quote } from './text/quote.ts';

/** The failure of a child process. */
export interface ChildFailure {
  readonly message: ByteString;
  /** Exit code to propagate, as in etcdctl: the child's own, or 255 if a signal killed it. */
  readonly code: number;
}

const signalNames: Readonly<Record<string, string>> = {
  SIGABRT: 'aborted',
  SIGALRM: 'alarm clock',
  SIGBUS: 'bus error',
  SIGFPE: 'floating point exception',
  SIGHUP: 'hangup',
  SIGILL: 'illegal instruction',
  SIGINT: 'interrupt',
  SIGKILL: 'killed',
  SIGPIPE: 'broken pipe',
  SIGQUIT: 'quit',
  SIGSEGV: 'segmentation fault',
  SIGTERM: 'terminated',
  SIGUSR1: 'user defined signal 1',
  SIGUSR2: 'user defined signal 2',
};

const reasons: Readonly<Record<string, string>> = {
  ENOENT: 'no such file or directory',
  EACCES: 'permission denied',
  E2BIG: 'argument list too long',
};

/** Returns the failure for a child's exit status, or undefined if it exited with code 0. */
export function childFailure(program: ByteString, end: ChildEnd): ChildFailure | undefined {
  switch (end.at) {
    case 'exit':
      return end.code === 0 ? undefined : { message: `exit status ${end.code}`, code: end.code };
    case 'signal':
      return { message: `signal: ${signalNames[end.signal] ?? end.signal}`, code: 255 };
    case 'start':
      return { message: startFailure(program, end.reason), code: Exit.error };
  }
}

function startFailure(program: ByteString, reason: string): ByteString {
  if (program.includes('/')) return `fork/exec ${program}: ${reasons[reason] ?? reason}`;
  const problem = reason === 'ENOENT' ? 'executable file not found in $PATH' : (reasons[reason] ?? reason);
  return `exec: ${quote(program)}: ${problem}`;
}
