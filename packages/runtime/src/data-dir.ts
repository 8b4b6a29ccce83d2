/**
 * Locks a data directory, so that one process uses it at a time. Otherwise lmdb would let two of
 * them write the same store:
 *
 *   lock.tmp/   sockets of the owner and of those who want to be (owner-sockets.ts). They are valid in all containers of one machine.
 *   lock        who owns it, for people (owner-record.ts)
 *
 * Version 0.1.0 writes `lock.tmp` as a file on its way to `lock`, so the directory of that name
 * keeps it out, in other containers too; after a crash until the directory is removed. Its own
 * ownership is found by its process, or by its open store.
 */
import { realpath, rm, stat } from 'node:fs/promises';
import { platform } from 'node:os';
import { join } from 'node:path';
import { isStoreInUse } from '@quorate/backend';
import { type Clock, StorageError, sleep, type Timer } from '@quorate/base';
import { backgroundClock, DirectoryReplacedError, PinnedDirectory } from '@quorate/base/node';
import { giveTo } from './chown.ts';
import { makeDirectory, syncDirectory } from './durable-directory.ts';
import { refuseEtcd } from './etcd-data.ts';
import { hasCode, reasonOf } from './file-errors.ts';
import { claimName, isNameForAll } from './owner-name.ts';
import {
  isOfThisBoot,
  isRunning,
  isSelf,
  lockFileName,
  nameOf,
  readOwner,
  seesAllProcesses,
  writeOwner,
} from './owner-record.ts';
import { type Claim, claim, NoSocketsError } from './owner-sockets.ts';
import { sharedFileSystem } from './shared-file-systems.ts';

const socketsName = 'lock.tmp';

/** Files that ownership creates in a directory. */
export const ownershipNames: ReadonlySet<string> = new Set([lockFileName, socketsName]);

/**
 * How long one who does not wait for the owner's end still gives it to go, and how often it looks.
 */
const patienceMs = 1_000;
const retryMs = 100;
/** Open files never resolve their path again, so only polling detects a replacement promptly. */
const replacementPollMs = 500;

/** An owned data directory. */
export interface DataDir {
  /** Its real path: absolute, without symbolic links. */
  readonly path: string;
  /** The directory that was locked, whatever `path` names later. Open until `release`. */
  readonly pinned: PinnedDirectory;
  /** Others than the owner may read or write it (mode bits), which an operator should know. */
  readonly isOpenToOthers: boolean;
  /** Processes that ownership cannot keep out, because of the file system; undefined: none. */
  readonly unseen: string | undefined;
  /** Polls the path until `release`, and calls the single `listener` once if it is replaced. */
  onReplaced(listener: (error: DirectoryReplacedError) => void): void;
  /** Gives the directory back. Further calls do nothing: another process may own it by then. */
  release(): Promise<void>;
}

/** Options for waiting until the owner of a directory has ended, however long that takes. */
export interface OwnerWait {
  /** Called once, with who owns the directory. */
  readonly onWait: (owner: string, path: string) => void;
  /** Gives up: the signal's reason is thrown. */
  readonly signal: AbortSignal;
}

/**
 * Takes the directory for this process, creating it with mode 0700 if need be. Throws StorageError
 * when it cannot be made or synced, holds the data of etcd, or has an owner that does not let go
 * within a second. With `wait` only this process itself counts as such an owner.
 */
export async function acquireDataDir(path: string, clock: Clock, wait?: OwnerWait): Promise<DataDir> {
  return own(await makeUsable(path), clock, wait);
}

async function own(real: string, clock: Clock, wait?: OwnerWait): Promise<DataDir> {
  await refuseEtcd(real);
  const startMs = clock.nowMs();
  for (let isWaiting = false; ; ) {
    wait?.signal.throwIfAborted();
    const owned = await take(real, clock);
    if (owned !== undefined) return owned;
    const owner = await readOwner(join(real, lockFileName));
    const isOurs = owner !== undefined && (await isSelf(owner));
    if (clock.nowMs() - startMs >= patienceMs && (wait === undefined || isOurs)) {
      const who = isOurs ? 'this process' : nameOf(owner);
      const reason = `the data directory is in use by ${who}; each member needs its own`;
      throw new StorageError('data-dir', 'lock', reason, { path: real });
    }
    if (!isWaiting && !isOurs) wait?.onWait(nameOf(owner), real);
    isWaiting ||= !isOurs;
    await sleep(clock, retryMs);
  }
}

/**
 * As {@link acquireDataDir}, of a directory that is there: nothing is made. Throws StorageError
 * when it is not.
 */
export async function acquireExistingDataDir(path: string, clock: Clock): Promise<DataDir> {
  await mustExist(path);
  return own(await realpath(path), clock);
}

async function mustExist(path: string): Promise<void> {
  try {
    if ((await stat(path)).isDirectory()) return;
  } catch (error) {
    throw new StorageError('data-dir', 'open', 'there is no such directory', { path }, error);
  }
  throw new StorageError('data-dir', 'open', 'not a directory', { path });
}

/** Returns the real path. */
async function makeUsable(path: string): Promise<string> {
  try {
    await makeDirectory(path);
    const real = await realpath(path);
    if (!(await stat(real)).isDirectory()) throw new Error('not a directory');
    // Otherwise the first file would fail to get its name, and look like one on a failing disk.
    await syncDirectory(real);
    return real;
  } catch (error) {
    throw new StorageError('data-dir', 'open', reasonOf(error), { path }, error);
  }
}

/** Undefined when another process owns it. */
async function take(real: string, clock: Clock): Promise<DataDir | undefined> {
  let pinned: PinnedDirectory | undefined;
  let owned: DataDir | undefined;
  try {
    // Pinned before it is locked, so that the lock and all later operations refer to one directory.
    const directory = new PinnedDirectory(real);
    pinned = directory;
    owned = await directory.use((root) => lock(directory, root, clock));
    return owned;
  } catch (error) {
    throw new StorageError('data-dir', 'lock', reasonOf(error), { path: real }, error);
  } finally {
    if (owned === undefined) pinned?.close();
  }
}

/** `root` stays valid for as long as `pinned` is open. */
async function lock(pinned: PinnedDirectory, root: string, clock: Clock): Promise<DataDir | undefined> {
  const stats = await stat(root);
  const lockFile = join(root, lockFileName);
  const { claim: claimed, isForAll } = await claimIn(root, clock);
  if (claimed === undefined) return undefined;
  try {
    if (await hasUnseenOwner(root, isForAll)) {
      await claimed.release();
      return undefined;
    }
    await writeOwner(lockFile);
    await giveTo(stats, [lockFile, join(root, socketsName)]);
    let timer: Timer | undefined;
    const onReplaced: DataDir['onReplaced'] = (listener) => {
      timer = backgroundClock.after(replacementPollMs, () => {
        if (isReplaced(pinned)) listener(new DirectoryReplacedError(pinned.path));
        else onReplaced(listener);
      });
    };
    const unlock = async (): Promise<void> => {
      timer?.cancel();
      try {
        await pinned.useWhereverItIs(async () => {
          await rm(lockFile, { force: true });
          await claimed.release();
        });
      } catch (error) {
        // The lock files are out of reach, and those at the path belong to another directory.
        if (!(error instanceof DirectoryReplacedError)) throw error;
        await claimed.abandon();
      } finally {
        pinned.close();
      }
    };
    let released: Promise<void> | undefined;
    return {
      path: pinned.path,
      pinned,
      // Windows has no such bits, and Node.js makes some up.
      isOpenToOthers: platform() !== 'win32' && (stats.mode & 0o077) !== 0,
      unseen: isForAll ? await unseenOn(root) : 'members in other containers',
      onReplaced,
      release: () => {
        released ??= unlock();
        return released;
      },
    };
  } catch (error) {
    await claimed.release();
    throw error;
  }
}

/** A path that cannot be inspected is not evidence of a replacement; file operations report it. */
function isReplaced(pinned: PinnedDirectory): boolean {
  try {
    return pinned.status() === 'replaced';
  } catch {
    return false;
  }
}

interface Claimant {
  readonly claim: Claim | undefined;
  /** Whether it keeps all processes of this machine out. */
  readonly isForAll: boolean;
}

async function claimIn(real: string, clock: Clock): Promise<Claimant> {
  const sockets = join(real, socketsName);
  try {
    return { claim: await claim(sockets, clock), isForAll: true };
  } catch (error) {
    if (error instanceof NoSocketsError) return { claim: await claimName(real, clock), isForAll: isNameForAll() };
    if (!hasCode(error, 'ENOTDIR') && !hasCode(error, 'EEXIST')) throw error;
    // Version 0.1.0 died while it wrote the file, or is at it: then it fails for want of the file,
    // or `lock` is there next time.
    await rm(sockets, { force: true });
    return { claim: undefined, isForAll: true };
  }
}

/**
 * Whether the directory has an owner that has no socket in it: a member of version 0.1.0, or anyone
 * where there are no sockets.
 */
async function hasUnseenOwner(real: string, isForAll: boolean): Promise<boolean> {
  const owner = await readOwner(join(real, lockFileName));
  if (owner === undefined || (isForAll && owner.host !== undefined)) return false;
  if (owner.pid !== process.pid && (await isRunning(owner))) return true;
  if (owner.host !== undefined || !(await isOfThisBoot(owner))) return false;
  return (await isStoreInUse(join(real, 'db'))) ?? !(await seesAllProcesses());
}

async function unseenOn(real: string): Promise<string | undefined> {
  const fileSystem = await sharedFileSystem(real);
  return fileSystem === undefined ? undefined : `members on other machines (${fileSystem})`;
}
