/**
 * Locks a directory by a name outside of it, where it cannot have socket files: on Windows, on
 * macOS where its path is too long for an address, and on some file systems that a virtual machine
 * shares with its host.
 */
import { stat } from 'node:fs/promises';
import { createServer } from 'node:net';
import { platform } from 'node:os';
import type { Clock } from '@quorate/base';
import { type Claim, claim } from './owner-sockets.ts';

/** Undefined when another process has it. */
export async function claimName(
  directory: string,
  clock: Clock,
  system: NodeJS.Platform = platform(),
): Promise<Claim | undefined> {
  // As bigints: inodes of Windows are too large for numbers.
  const { dev, ino } = await stat(directory, { bigint: true });
  const name = `quorate-${dev}-${ino}`;
  if (system === 'win32') return listen(`\\\\.\\pipe\\${name}`);
  return system === 'linux' ? listen(`\0${name}`) : claim(`/tmp/${name}`, clock);
}

/**
 * Whether all processes of this machine find the name. Names in Linux' abstract space are valid
 * within one network namespace only.
 */
export function isNameForAll(system: NodeJS.Platform = platform()): boolean {
  return system !== 'linux';
}

/** At an address that no file stands for, so that nothing of it is left after a crash. */
function listen(path: string): Promise<Claim | undefined> {
  return new Promise((resolve, reject) => {
    const server = createServer((connection) => connection.destroy());
    server.unref();
    server.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EADDRINUSE') resolve(undefined);
      else reject(error);
    });
    const release = (): Promise<void> => new Promise((closed) => server.close(() => closed()));
    server.listen({ path, exclusive: true }, () => resolve({ release, abandon: release }));
  });
}
