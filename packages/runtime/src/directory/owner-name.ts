/**
 * Locks a directory through a name outside of it, for directories that cannot hold socket files: on
 * Windows, on macOS when the path is too long for a socket address, and on some file systems shared
 * with a virtual machine.
 */
import { stat } from 'node:fs/promises';
import { createServer } from 'node:net';
import type { Clock } from '@quorate/base';
import { type OwnerPlatform, ownerPlatform } from './owner-platform.ts';
import { type Claim, claim } from './owner-sockets.ts';

/** Acquires the named lock of a directory. Returns undefined if another process holds it. */
export async function claimName(
  directory: string,
  clock: Clock,
  { namePrefix }: OwnerPlatform = ownerPlatform(),
): Promise<Claim | undefined> {
  if (namePrefix === undefined) return claim(await outsideSocketsOf(directory), clock);
  return listen(namePrefix + (await lockNameOf(directory)));
}

/** Returns the directory of the named lock's sockets, on a platform whose sockets all have files. */
export async function outsideSocketsOf(directory: string): Promise<string> {
  return `/tmp/${await lockNameOf(directory)}`;
}

async function lockNameOf(directory: string): Promise<string> {
  // Windows inode numbers exceed the safe integer range.
  const { dev, ino } = await stat(directory, { bigint: true });
  return `quorate-${dev}-${ino}`;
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
