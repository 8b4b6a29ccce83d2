/**
 * Locks a directory by socket files, which works between containers, too. Neither abstract sockets
 * nor process ids reach from one container into another; a socket file does, and the kernel knows
 * whether a living process listens on it.
 *
 *   claim     listen on a socket file of a name that was never used before, then look at all others in the directory
 *   others    none lives: the directory is ours; somebody does: the smallest name stays and looks again, everybody else withdraws
 *   the dead  refuse connections; their files can be removed at any time, because their names never come back
 *
 * Two claimants cannot miss each other: each is visible before it looks. An owner no longer looks,
 * so it never withdraws. A file gets its name only when its socket listens, so who refuses a
 * connection under that name is dead, and not about to begin.
 */
import { randomBytes } from 'node:crypto';
import { close as closeFd, constants, open as openFd } from 'node:fs';
import { access, mkdir, readdir, rename, rm, rmdir } from 'node:fs/promises';
import { connect, createServer, type Server } from 'node:net';
import { platform } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type Clock, sleep } from '@quorate/base';
import { hasCode } from './file-errors.ts';

/** Longest address of a socket (unix(7)); longer paths are cut off without an error. */
const addressBytesMax = { linux: 107, others: 103 };
const nameBytes = 16;
/** Of a socket that does not listen yet. */
const unnamedSuffix = '.new';
/**
 * How often the smallest name looks whether the others have withdrawn. One that does not is the
 * owner.
 */
const looksMax = 50;
const lookAgainMs = 20;
/** Errors of file systems without socket files. */
const unsupportedCodes = ['EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS', 'EINVAL'];

export interface Claim {
  /** Lets others have the directory. */
  release(): Promise<void>;
  /** Releases the claim without deleting any file. */
  abandon(): Promise<void>;
}

/** There are no socket files at this path. */
export class NoSocketsError extends Error {}

/**
 * Claims what `place` stands for, a directory for these sockets alone, made if need be and removed
 * with the last of them. Undefined when another process has it. Rejects with NoSocketsError, or
 * with the error of node:fs.
 */
export async function claim(place: string, clock: Clock): Promise<Claim | undefined> {
  if ((await living(place)).length > 0) return undefined;
  const mine = await listen(place);
  if (mine === undefined) return undefined;
  for (let look = 0; look < looksMax; look++) {
    const others = await living(place, mine.name);
    if (others.length === 0) return mine;
    if (others.some((name) => name < mine.name)) break;
    await sleep(clock, lookAgainMs);
  }
  await mine.release();
  return undefined;
}

/**
 * A socket that others see. Undefined when the directory was removed meanwhile, which its last
 * owner does.
 */
async function listen(place: string): Promise<(Claim & { readonly name: string }) | undefined> {
  const name = randomBytes(nameBytes / 2).toString('hex');
  const server = createServer((connection) => connection.destroy());
  const abandon = async (): Promise<void> => {
    if (server.listening) await new Promise((resolve) => server.close(resolve));
  };
  const release = async (): Promise<void> => {
    await rm(join(place, name), { force: true });
    await abandon();
    await removeUnnamed(place);
    // Another process's socket may be in it.
    await rmdir(place).catch(() => {});
  };
  try {
    await mkdir(place, { recursive: true, mode: 0o700 });
    await withAddresses(place, (address) => listenAt(server, address(name + unnamedSuffix)));
    await rename(join(place, name + unnamedSuffix), join(place, name));
    return { name, release, abandon };
  } catch (error) {
    await release();
    if (await wasRemoved(place, error as NodeJS.ErrnoException)) return undefined;
    if (unsupportedCodes.some((code) => hasCode(error, code))) throw new NoSocketsError('no sockets', { cause: error });
    throw error;
  }
}

/**
 * Whether something failed because the directory was gone at that moment, which libuv calls EACCES
 * when it listens.
 */
async function wasRemoved(place: string, { code }: NodeJS.ErrnoException): Promise<boolean> {
  if (code !== 'EACCES') return code === 'ENOENT';
  return access(place, constants.W_OK | constants.X_OK).then(
    () => true,
    (error: NodeJS.ErrnoException) => error.code === 'ENOENT',
  );
}

function listenAt(server: Server, path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.unref();
    server.on('error', reject);
    // Exclusive: a worker of node:cluster would share its primary's socket. Writable: members run
    // as different users over time.
    server.listen({ path, exclusive: true, writableAll: true }, resolve);
  });
}

/** Names of the sockets, but for `mine`, with a living listener. Removes the others. */
async function living(place: string, mine?: string): Promise<string[]> {
  const names = (await unlessAbsent(readdir(place))).filter((name) => name !== mine && !name.endsWith(unnamedSuffix));
  if (names.length === 0) return [];
  const alive = await withAddresses(place, (address) => Promise.all(names.map((name) => isAlive(address(name)))));
  const dead = names.filter((_name, i) => !alive[i]);
  // One that cannot be removed stays dead.
  await Promise.all(dead.map((name) => rm(join(place, name), { force: true }).catch(() => {})));
  return names.filter((_name, i) => alive[i]);
}

/**
 * Removes sockets that a crash left under their first name. A process that is about to rename its
 * socket at this moment finds the file gone, and tries again.
 */
async function removeUnnamed(place: string): Promise<void> {
  for (const name of await unlessAbsent(readdir(place))) {
    if (name.endsWith(unnamedSuffix)) await rm(join(place, name), { force: true });
  }
}

/**
 * A process that is stopped or overwhelmed answers too late or not at all, but only a dead one's
 * socket refuses.
 */
function isAlive(address: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ path: address });
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', ({ code }: NodeJS.ErrnoException) => resolve(code !== 'ECONNREFUSED' && code !== 'ENOENT'));
  });
}

/**
 * Gives `use` the socket addresses of files in `place`: through a descriptor of the directory where
 * its path is too long.
 */
async function withAddresses<T>(place: string, use: (address: (name: string) => string) => Promise<T>): Promise<T> {
  const longest = Buffer.byteLength(place) + 1 + nameBytes + unnamedSuffix.length;
  const isLinux = platform() === 'linux';
  const isShort = longest <= (isLinux ? addressBytesMax.linux : addressBytesMax.others);
  if (platform() !== 'win32' && isShort) return use((name) => join(place, name));
  // Only Linux has other ways to a directory than its path.
  if (!isLinux) throw new NoSocketsError('no sockets');
  const fd = await promisify(openFd)(place, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    return await use((name) => `/proc/self/fd/${fd}/${name}`);
  } finally {
    await promisify(closeFd)(fd);
  }
}

async function unlessAbsent(names: Promise<string[]>): Promise<string[]> {
  try {
    return await names;
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return [];
    throw error;
  }
}
