/**
 * Refuses to start a member on etcd's files. It would otherwise start with an empty store, or
 * report etcd's WAL as corrupt.
 */
import { open, readdir, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { isMacMetadata, StorageError } from '@quorate/base';

/**
 * Start of the CRC record that follows the length field at the beginning of an etcd WAL segment.
 */
const firstRecord = Buffer.from([0x08, 0x04, 0x10]);
const lengthBytes = 8;

/** Throws StorageError if the directory contains etcd data and no kvd store. */
export async function refuseEtcd(directory: string): Promise<void> {
  if (await exists(join(directory, 'db'))) return;
  const home = await etcdHomeOf(directory);
  if (home !== undefined) {
    throw rejection(
      directory,
      'it contains etcd data, which uses a different format. Stop etcd and convert it: ' +
        `kvctl import --data-dir ${home} --to <new directory>`,
    );
  }
  if (await holdsEtcdLog(directory)) {
    throw rejection(
      directory,
      'it contains an etcd WAL, which kvd cannot use: choose another --wal-dir, or omit the flag',
    );
  }
}

function rejection(path: string, reason: string): StorageError {
  return new StorageError('data-dir', 'open', reason, { path });
}

/** Returns etcd's data directory, given either that directory or its `member` subdirectory. */
async function etcdHomeOf(directory: string): Promise<string | undefined> {
  const member = join(directory, 'member');
  if ((await exists(join(member, 'snap', 'db'))) || (await holdsEtcdLog(join(member, 'wal')))) return directory;
  const isMember = basename(directory) === 'member' && (await exists(join(directory, 'snap', 'db')));
  return isMember ? dirname(directory) : undefined;
}

async function holdsEtcdLog(directory: string): Promise<boolean> {
  const names = await readdir(directory).catch((): string[] => []);
  const segment = names.find((name) => name.endsWith('.wal') && !isMacMetadata(name));
  if (segment === undefined) return false;
  const file = await open(join(directory, segment));
  try {
    const { buffer } = await file.read(Buffer.alloc(firstRecord.length), 0, firstRecord.length, lengthBytes);
    return buffer.equals(firstRecord);
  } finally {
    await file.close();
  }
}

function exists(path: string): Promise<boolean> {
  return stat(path).then(
    () => true,
    () => false,
  );
}
