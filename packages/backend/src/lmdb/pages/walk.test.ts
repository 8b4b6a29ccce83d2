import { readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type DiskFile, MemoryDisk } from '@quorate/base';
import { scaled } from '@quorate/base/testing';
import fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { buckets } from '../../buckets.ts';
import { quietFactory } from '../../testing/quiet-factory.ts';
import { readLmdbMeta } from './meta.ts';
import type { ReadableFile } from './page-reader.ts';
import { assertKnownFileFormat } from './stored-format.ts';
import { type WalkedRow, walkLmdbFile } from './walk.ts';

interface Found {
  readonly rows: WalkedRow[];
  readonly problems: { readonly offset: number; readonly reason: string }[];
}

let directory: string;
let whole: Buffer;
/** The written values, by bucket and key. */
const written = new Map<string, string>();

async function fileOf(bytes: Buffer): Promise<DiskFile> {
  const file = await new MemoryDisk().create('db');
  await file.write(0, bytes);
  return file;
}

async function walk(bytes: Buffer): Promise<Found> {
  const found: Found = { rows: [], problems: [] };
  await walkLmdbFile(await fileOf(bytes), {
    onRow: (row) => found.rows.push(row),
    onProblem: (offset, reason) => found.problems.push({ offset, reason }),
  });
  return found;
}

const nameOf = ({ bucketId, key }: { bucketId: number; key: string }): string => `${bucketId}:${key}`;

/** Writes rows to several buckets, with values of up to five pages and commits that free pages. */
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-walk-'));
  const store = await quietFactory(directory).open('db');
  written.set('0:format', Buffer.from('quorate 1').toString('hex'));
  for (let i = 0; i < 1_500; i++) {
    const bucket = [buckets.key, buckets.lease, buckets.meta][i % 3]!;
    const key = `${(i * 7_919) % 1_001}`.padStart((i % 5) * 9, 'k');
    const name = nameOf({ bucketId: bucket.id, key });
    if (i % 11 === 10) {
      store.remove(bucket, key);
      written.delete(name);
    } else {
      const value = Buffer.alloc(i % 97 === 0 ? 4_000 + (i % 5) * 3_000 : i % 200, i);
      store.put(bucket, key, value);
      written.set(name, value.toString('hex'));
    }
    if (i % 400 === 0) await store.commit().done;
  }
  await store.close();
  whole = readFileSync(join(directory, 'db'));
});

afterAll(async () => {
  await rm(directory, { recursive: true });
});

/** Locates the free lists in a file whose free page tree is a single leaf. */
function freeLists(bytes: Buffer): { readonly at: number; readonly count: number }[] {
  const newest = bytes.readBigUInt64LE(152) > bytes.readBigUInt64LE(4_096 + 152) ? 0 : 4_096;
  const page = Number(bytes.readBigUInt64LE(newest + 48 + 40)) * 4_096;
  return Array.from({ length: bytes.readUInt16LE(page + 20) / 2 }, (_, i) => {
    const at = page + 24 + bytes.readUInt16LE(page + 24 + 2 * i) + 8 + 8;
    return { at, count: Number(bytes.readBigInt64LE(at)) };
  });
}

/** Allow extra time on a busy host. */
const slow = { timeout: 60_000 };

describe('walking a data file without lmdb', slow, () => {
  test('finds every row in bucket and key order, and reports no problems', async () => {
    const { rows, problems } = await walk(whole);
    expect(problems).toEqual([]);
    expect(new Map(rows.map((row) => [nameOf(row), row.value.toString('hex')]))).toEqual(written);
    const order = rows.map(({ bucketId, key }) => String.fromCharCode(bucketId) + key);
    expect(order).toEqual([...order].sort((a, b) => (a < b ? -1 : 1)));
    expect(rows.every(({ offset, key }) => whole.indexOf(key, offset + 9, 'latin1') === offset + 9)).toBe(true);
  });

  test('reads no page twice, even when pages have been reused', async () => {
    const file = await fileOf(whole);
    let reads = new Map<number, number>();
    const counted: ReadableFile = {
      size: () => file.size(),
      read: (position, length) => {
        for (let page = Math.floor(position / 4_096); page * 4_096 < position + length; page++) {
          reads.set(page, (reads.get(page) ?? 0) + 1);
        }
        return file.read(position, length);
      },
    };
    await assertKnownFileFormat(counted);
    await readLmdbMeta(counted, { onProblem: () => {} });
    const forFormat = reads;
    reads = new Map();
    await walkLmdbFile(counted, { onRow: () => {}, onProblem: (_, reason) => expect(reason).toBe('') });
    expect([...reads].filter(([page, count]) => page > 1 && count > 1 + (forFormat.get(page) ?? 0))).toEqual([]);
  });

  test('skips the overflow pages of the key bucket when values are not requested', async () => {
    const { rows } = await walk(whole);
    const large = rows.filter(({ value }) => value.length > 4_096);
    const unread = large.filter(({ bucketId }) => bucketId === buckets.key.id);
    expect(unread.length).toBeGreaterThan(0);
    expect(unread.length).toBeLessThan(large.length);
    const firstPageOf = ({ value }: WalkedRow): number => Math.floor(whole.indexOf(value) / 4_096);
    const file = await fileOf(whole);
    const read = new Set<number>();
    const counted: ReadableFile = {
      size: () => file.size(),
      read: (position, length) => {
        // Small gaps between requested pages are read too.
        if (length === 4_096) read.add(position / 4_096);
        return file.read(position, length);
      },
    };
    await walkLmdbFile(counted, { onProblem: (_, reason) => expect(reason).toBe('') });
    expect(unread.filter((row) => read.has(firstPageOf(row)))).toEqual([]);
    expect(read.size).toBeGreaterThan(0);
  });

  test('lists the keys of the key bucket in file order, or reports a problem after any page is replaced', async () => {
    const expected = [...written.keys()].filter((name) => name.startsWith(`${buckets.key.id}:`)).sort();
    const list = async (bytes: Buffer): Promise<string[] | 'corrupt'> => {
      const names: string[] = [];
      let isCorrupt = false;
      await walkLmdbFile(await fileOf(bytes), {
        keyVisitor: {
          key: (key) => names.push(`${buckets.key.id}:${key.bytes.toString('latin1', key.at, key.end)}`),
          end: () => {},
        },
        onProblem: () => (isCorrupt = true),
      });
      return isCorrupt ? 'corrupt' : names.sort();
    };
    expect(await list(whole)).toEqual(expected);
    for (let at = 2 * 4_096; at < whole.length; at += 4_096) {
      // Each page keeps its header, so only the key ranges and the totals can tell.
      const changed = Buffer.from(whole);
      whole.copy(changed, at + 20, at - 4_096 + 20, at);
      expect([expected, 'corrupt'], `page at ${at}`).toContainEqual(await list(changed));
    }
  });

  test('reports truncation, or the reference to the first missing page', async () => {
    for (const share of [0.1, 0.5, 0.9]) {
      const { problems } = await walk(whole.subarray(0, Math.floor(whole.length * share)));
      expect(problems.length).toBeGreaterThan(0);
    }
    expect((await walk(Buffer.alloc(0))).problems).toHaveLength(2);
    expect((await walk(Buffer.alloc(100_000, 7))).problems).toHaveLength(2);
  });

  test('terminates after any byte past the meta pages is changed, and finds every row or reports a problem', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.integer({ min: 8_192, max: whole.length - 1 }),
        fc.integer({ min: 1, max: 255 }),
        async (at, change) => {
          const corrupted = Buffer.from(whole);
          corrupted[at]! ^= change;
          const { rows, problems } = await walk(corrupted);
          if (problems.length > 0) return;
          // The changed byte is in a value, or in a key that stays in order. The row's checksum
          // detects that.
          expect(rows).toHaveLength(written.size);
          const wrong = rows.filter((row) => written.get(nameOf(row)) !== row.value.toString('hex'));
          expect(wrong.length).toBeLessThanOrEqual(1);
        },
      ),
      { numRuns: scaled(40) },
    );
  });

  test('reports any bit flip in a meta page, or finds the current state', async () => {
    for (const base of [0, 4_096]) {
      for (let bit = 18 * 8 + (base % 5); bit < 160 * 8; bit += 5) {
        const corrupted = Buffer.from(whole);
        corrupted[base + (bit >> 3)]! ^= 1 << (bit & 7);
        const { rows, problems } = await walk(corrupted);
        if (problems.length === 0) expect(rows.length).toBe(written.size);
      }
    }
  });

  test('reports every flip of a transaction id, but no intact file, also after an empty or interrupted commit', async () => {
    const store = await quietFactory(directory).open('commits');
    let before = readFileSync(join(directory, 'commits'));
    for (let i = 0; i < 24; i++) {
      if (i % 6 < 4) store.put(buckets.key, `${i % 7}`, Buffer.alloc((i % 3) * 3_000, i));
      else if (i % 6 === 4) store.remove(buckets.key, 'missing');
      await store.commit().durable;
      const bytes = readFileSync(join(directory, 'commits'));
      const interrupted = Buffer.concat([before.subarray(0, 8_192), bytes.subarray(8_192)]);
      expect([(await walk(bytes)).problems, (await walk(interrupted)).problems]).toEqual([[], []]);
      // Only the two lowest bits can leave the ids consecutive.
      for (const [base, mask] of [0, 4_096].flatMap((base) => [1, 2].map((mask) => [base, mask] as const))) {
        const corrupted = Buffer.from(bytes);
        corrupted[base + 152]! ^= mask;
        expect((await walk(corrupted)).problems).toEqual([
          { offset: 0, reason: expect.stringContaining('transaction id') },
        ]);
      }
      before = bytes;
    }
    await store.close();
  });

  test('reports any bit flip in the entries of a free list', async () => {
    const lists = freeLists(whole);
    expect(lists.length).toBeGreaterThan(0);
    for (const { at, count } of lists) {
      for (let i = 1; i <= count; i++) {
        const number = whole.readBigInt64LE(at + 8 * i);
        if (number <= 0n) continue;
        for (let bit = i % 7; bit < 64; bit += 7) {
          const turned = BigInt.asIntN(64, number ^ (1n << BigInt(bit)));
          // The entry became an empty slot, which only leaks the page.
          if (turned === 0n) continue;
          const corrupted = Buffer.from(whole);
          corrupted.writeBigInt64LE(turned, at + 8 * i);
          expect((await walk(corrupted)).problems.length, `${number}, bit ${bit}`).toBeGreaterThan(0);
        }
      }
    }
  });

  test('identifies a page that was overwritten with another page, zeros or noise', async () => {
    const pages = whole.length / 4096;
    const { rows } = await walk(whole);
    const inUse = new Set(rows.map(({ offset }) => Math.floor(offset / 4096)));
    for (const page of [...inUse].slice(0, 10)) {
      for (const other of [
        whole.subarray(0, 4096),
        whole.subarray(-4096),
        Buffer.alloc(4096),
        Buffer.alloc(4096, 0xa5),
      ]) {
        if (page === pages - 1) continue;
        const corrupted = Buffer.from(whole);
        other.copy(corrupted, page * 4096);
        const { problems } = await walk(corrupted);
        expect(problems[0]?.offset).toBe(page * 4096);
      }
    }
  });

  test('reports a large value whose pages are in use elsewhere', async () => {
    const { rows } = await walk(whole);
    const large = rows.filter(({ value }) => value.length > 4_096);
    const [one, other] = large as [WalkedRow, WalkedRow];
    const corrupted = Buffer.from(whole);
    const pagesAt = ({ offset, key }: WalkedRow): number => offset + 8 + 1 + key.length;
    whole.copy(corrupted, pagesAt(one), pagesAt(other), pagesAt(other) + 24);
    const { problems } = await walk(corrupted);
    expect(problems.length).toBeGreaterThan(0);
  });
});
