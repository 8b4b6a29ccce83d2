/** The parts of Node.js through which the runner and the guard use the operating system. */
import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import fs from 'node:fs';
import type { Clock } from '@quorate/base';
import { hostClock } from '@quorate/base/node';

type FileCall = 'exists' | 'stat' | 'realpath' | 'readdir' | 'readFile' | 'writeFile' | 'rm';
type LinkCall = 'lstat' | 'readlink';
type DescriptorCall = 'open' | 'fstat' | 'write' | 'close';

/** The operating system as one process sees it. The simulator provides its own. */
export interface OperatingSystem {
  /** The monotonic clock that all processes of the host share. */
  readonly clock: Clock;
  readonly process: Pick<
    NodeJS.Process,
    'pid' | 'platform' | 'env' | 'execPath' | 'kill' | 'exit' | 'on' | 'stderr' | 'connected' | 'send' | 'disconnect'
  >;
  readonly fs: Pick<typeof fs, `${FileCall | LinkCall | DescriptorCall}Sync`>;
  /** The flags of a helper process that runs Node.js. */
  readonly nodeFlags: readonly string[];
  spawn(file: string, args: readonly string[], options: SpawnOptions): ChildProcess;
}

export const realSystem: OperatingSystem = {
  clock: hostClock,
  process,
  fs,
  // Keeps SIGUSR1 from opening a debugger before the helper has a handler. Node.js 20 lacks the flag.
  get nodeFlags() {
    return ['--disable-sigusr1'].filter((flag) => process.allowedNodeEnvironmentFlags.has(flag));
  },
  spawn,
};
