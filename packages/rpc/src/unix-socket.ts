/** Validates a Unix socket path and removes a stale socket file. */
import { lstat, stat, unlink } from 'node:fs/promises';
import { connect } from 'node:net';
import { platform } from 'node:os';
import { dirname } from 'node:path';

/** Maximum length of a socket path (unix(7)). Node.js silently truncates longer ones. */
const pathBytesMax = { linux: 107, others: 103 };

/**
 * Removes a stale socket left at `path` by a killed process. Resolves to an error message for
 * problems that Node.js would not report clearly.
 */
export async function prepareSocketPath(
  path: string,
  system: NodeJS.Platform = platform(),
): Promise<string | undefined> {
  if (system === 'win32') return 'Node.js has no Unix sockets on Windows; listen on 127.0.0.1';
  const bytesMax = system === 'linux' ? pathBytesMax.linux : pathBytesMax.others;
  if (Buffer.byteLength(path) > bytesMax) return `the path is longer than ${bytesMax} bytes`;
  // Node.js reports a missing directory as a permission error.
  const directory = await stat(dirname(path)).catch((error: NodeJS.ErrnoException) => error);
  if (directory instanceof Error && directory.code === 'ENOENT') return 'no such file or directory';
  const found = await lstat(path).catch(() => undefined);
  if (found?.isSocket() === true && (await isDead(path))) await unlink(path).catch(() => {});
  return undefined;
}

function isDead(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code === 'ECONNREFUSED'));
    socket.once('connect', () => {
      socket.destroy();
      resolve(false);
    });
  });
}
