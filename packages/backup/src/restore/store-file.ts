/**
 * Reads the store of a kvd member (its `db` file) as the rows that a backup of it would contain.
 * The pages are read without lmdb, which would create a lock file and can crash on corruption.
 * Every page and row is verified as by `kvctl verify`, and nothing is written.
 */

import { basename } from 'node:path';
import { MembershipStore } from '@quorate/apply';
import { allBuckets, buckets, MemoryBackendFactory, type Row, type WalkedRow, walkLmdbFile } from '@quorate/backend';
import type { DiskFile, Key } from '@quorate/base';
import { recordOf } from '@quorate/mvcc';
import { type Checksum, commonVersion, exportSteps, nextStoreName, storeName } from '@quorate/server';
import { BackupError } from '../backup-error.ts';
import { RowVerifier } from '../verify/verify-rows.ts';

/** Receives etcd's buckets in name order. The first call for each bucket has no rows. */
export type VisitRows = (bucketName: Key, rows: readonly Row[], isFirst: boolean) => Promise<void> | void;

/** Copies that a member was still writing. They are valid lmdb files, but may lack any number of keys. */
const incompleteNames: readonly string[] = [nextStoreName, `${storeName}.defrag`];

/** Covers both meta pages of an lmdb or bbolt file at the largest page size. */
const metaPagesBytes = 2 * 64 * 1024;

/**
 * Visits the rows of a store in etcd's format. Rejects with BackupError or CorruptionError, or with
 * UnsupportedError for a store of a later version, in which case the rows must be discarded.
 */
export async function visitStoreFile(file: DiskFile, visit: VisitRows, checksum: Checksum): Promise<void> {
  if (incompleteNames.includes(basename(file.path))) {
    throw new BackupError(
      `${file.path} is a temporary copy of a store and may be incomplete; use ${storeName} instead`,
    );
  }
  const rows = new StoreExport(visit);
  await whileUnchanged(file, async () => {
    try {
      await walkVerified(file, rows, checksum);
    } finally {
      // The walk reads ahead, so a visit may still be running when it fails.
      await rows.settled();
    }
    await rows.finish();
  });
}

/**
 * Runs `read`, and rejects with BackupError if a member committed to the file in the meantime. A
 * page is reused only after a commit, and each commit rewrites a meta page, so unchanged meta pages
 * prove that all reads saw one state. Unlike a lock, this needs no write access.
 */
export async function whileUnchanged<T>(file: DiskFile, read: () => Promise<T>): Promise<T> {
  const before = await file.read(0, metaPagesBytes);
  const [outcome] = await Promise.allSettled([read()]);
  // Check this first, because a concurrent commit can make an intact file look corrupt.
  if (!before.equals(await file.read(0, metaPagesBytes))) {
    throw new BackupError(
      `${file.path} changed while it was being read; stop the member that uses it, or use \`kvctl snapshot save\``,
    );
  }
  if (outcome.status === 'rejected') throw outcome.reason;
  return outcome.value;
}

async function walkVerified(file: DiskFile, rows: StoreExport, checksum: Checksum): Promise<void> {
  const onProblem = (offset: number, reason: string): never => {
    throw new BackupError(`${file.path} is a corrupt store: ${reason}, at offset ${offset}`);
  };
  const verifier = new RowVerifier(checksum, ({ offset, key }, reason) => onProblem(offset, `${key}: ${reason}`));
  const onRow = (row: WalkedRow): void => {
    verifier.add(row);
    rows.add(row);
  };
  // The walk delivers rows synchronously, so backpressure is applied to its reads.
  const read: DiskFile['read'] = async (position, length, target) => {
    await rows.flush();
    return file.read(position, length, target);
  };
  await walkLmdbFile({ size: () => file.size(), read }, { onRow, onProblem });
  verifier.finish();
}

interface ExportedBucket {
  readonly name: Key;
  readonly rows: Row[];
}

/**
 * Converts rows from store order, which ends with the key bucket, to etcd's format and order. Only
 * the key bucket is streamed. The others are small, and are held in memory.
 */
class StoreExport {
  readonly #visit: VisitRows;
  readonly #otherRows: WalkedRow[] = [];
  #keyRows: Row[] = [];
  /** The buckets that follow the key bucket, or undefined until that bucket has begun. */
  #laterBuckets: ExportedBucket[] | undefined;
  #flushed: Promise<void> = Promise.resolve();

  constructor(visit: VisitRows) {
    this.#visit = visit;
  }

  add(row: WalkedRow): void {
    if (row.bucketId === buckets.key.id) this.#keyRows.push({ key: row.key, value: recordOf(row.value) });
    else this.#otherRows.push(row);
  }

  /** Visits the rows of the key bucket that were added so far. Visits never overlap. */
  flush(): Promise<void> {
    const rows = this.#keyRows;
    if (rows.length === 0) return this.#flushed;
    this.#keyRows = [];
    this.#flushed = this.#flushed.then(async () => {
      this.#laterBuckets ??= await this.#beginKeyBucket();
      await this.#visit(buckets.key.name, rows, false);
    });
    return this.#flushed;
  }

  /** Resolves once no visit is running. */
  async settled(): Promise<void> {
    await Promise.allSettled([this.#flushed]);
  }

  /** Visits all remaining rows. */
  async finish(): Promise<void> {
    await this.flush();
    await this.#visitAll(this.#laterBuckets ?? (await this.#beginKeyBucket()));
  }

  /** Visits the buckets up to the start of the key bucket, and returns the later ones. */
  async #beginKeyBucket(): Promise<ExportedBucket[]> {
    const exported = await exportBuckets(this.#otherRows);
    await this.#visitAll(exported.filter(({ name }) => name <= buckets.key.name));
    return exported.filter(({ name }) => name > buckets.key.name);
  }

  async #visitAll(exported: readonly ExportedBucket[]): Promise<void> {
    for (const { name, rows } of exported) {
      await this.#visit(name, [], true);
      await this.#visit(name, rows, false);
    }
  }
}

/** Converts rows with the server's own export, so that the result always matches a backup. */
async function exportBuckets(rows: readonly WalkedRow[]): Promise<ExportedBucket[]> {
  const store = await new MemoryBackendFactory().open(storeName);
  try {
    for (const { bucketId, key, value } of rows) {
      const bucket = allBuckets.find(({ id }) => id === bucketId);
      if (bucket !== undefined) store.put(bucket, key, value);
    }
    // As at startup, this rejects a store that needs a later version or on which 0.1.0 skipped entries.
    MembershipStore.open(store);
    const exported: ExportedBucket[] = [];
    const steps = exportSteps(
      await store.openView(),
      { clock: { nowMs: () => 0 }, storageVersion: commonVersion },
      {
        beginBucket: (name) => void exported.push({ name, rows: [] }),
        add: (key, value) => void exported.at(-1)!.rows.push({ key, value: Buffer.from(value) }),
      },
    );
    while (steps.next().done !== true);
    return exported;
  } finally {
    await store.close();
  }
}
