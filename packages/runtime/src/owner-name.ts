/**
 * Locks a directory through a name outside of it, for directories that cannot hold socket files: on
 * Windows, on macOS when the path is too long for a socket address, and on some file systems shared
 * with a virtual machine.
 */
import { stat } from 'node:fs/promises';
import { createServer } from 'node:net';
import { platform } from 'node:os';
import type { Clock } from '@quorate/base';
import { type Claim, claim } from './owner-sockets.ts';

/** Acquires the named lock of a directory. Returns undefined if another process holds it. */
export async function claimName(
  directory: string,
  clock: Clock,
  system: NodeJS.Platform = platform(),
): Promise<Claim | undefined> {
  // Windows inode numbers exceed the safe integer range.
  const { dev, ino } = await stat(directory, { bigint: true });
  const name = `quorate-${dev}-${ino}`;
  if (system === 'win32') return listen(`\\\\.\\pipe\\${name}`);
  return system === 'linux' ? listen(`\0${name}`) : claim(`/tmp/${name}`, clock);
}

/**
 * Returns whether every process on this host sees the name. Abstract socket names on Linux are
 * scoped to a network namespace.
 */
export function isNameHostWide(system: NodeJS.Platform = platform()): boolean {
  return system !== 'linux';
}

/** Listens on an address that has no file, so a crash leaves nothing behind. */
function listen(path: string): Promise<Claim | undefined> {
  return new Promise((resolve, reject) => {
    const server = createServer((connection) => connection.destroy());
    server.unref();
    server.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EADDRINUSE') resolve(undefined);
      else reject(error);
    });
    const release = async (): Promise<void> => void server.close();
    const onListening = (): void => resolve({ release, abandon: release });
    server.listen({ path, exclusive: true }, onListening);
    // Fake timers can hold back the event, which uses `process.nextTick`.
    if (server.listening) onListening();
  });
}
