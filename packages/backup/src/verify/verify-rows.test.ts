import { allBuckets, type Backend, buckets, MemoryBackendFactory, type Row } from '@quorate/backend';
import { noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { encodeMark, noLeases, Store } from '@quorate/mvcc';
import { ConfState, KeyValue, LeaseRecord, MemberRecord } from '@quorate/proto';
import { crc32c } from '@quorate/wal';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { RowVerifier, type VerifiedRow } from './verify-rows.ts';

const format: VerifiedRow = { bucketId: 0, key: 'format', value: Buffer.from('quorate 1'), offset: 0 };

/** Returns the problems in these rows, formatted as `key: reason`. */
function problemsOf(rows: readonly VerifiedRow[], prefix: readonly VerifiedRow[] = [format]): string[] {
  const problems: string[] = [];
  const verifier = new RowVerifier(crc32c, ({ key }, reason) => problems.push(`${key}: ${reason}`));
  for (const row of [...prefix, ...rows]) verifier.add(row);
  verifier.finish();
  return problems;
}

function rowsOf(backend: Backend): VerifiedRow[] {
  return allBuckets.flatMap((bucket) =>
    backend.range(bucket, { from: '' }).map((row) => ({ bucketId: bucket.id, ...row, offset: 7 })),
  );
}

/** Builds a store from these transactions. A number compacts that many revisions back. */
async function storeAfter(history: readonly (number | readonly string[])[]): Promise<Backend> {
  const backend = await new MemoryBackendFactory().open('db');
  const clock = new ManualClock();
  const onFatal = (error: unknown): never => {
    throw error;
  };
  const tools = { clock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints, checksum: crc32c, onFatal };
  const store = await Store.open({ backend, leases: noLeases, ...tools });
  for (const step of history) {
    if (typeof step === 'number') {
      const revision = store.currentRevision - step;
      if (revision > Math.max(store.compactRevision, 0)) store.compact(revision);
      clock.advance(1_000);
      continue;
    }
    const txn = store.write();
    for (const key of new Set(step)) {
      if (key.startsWith('-')) txn.deleteRange(key.slice(1), undefined);
      else txn.put(key, Buffer.from('value'), 0n);
    }
    txn.end();
  }
  return backend;
}

/** Builds a row of the key bucket with a valid checksum. */
function version(main: number, kv: Partial<KeyValue>, mark = ''): Row {
  const key = encodeMark(main).toString('latin1') + mark;
  const record = KeyValue.encode(KeyValue.create({ key: Buffer.from('a'), modRevision: main, ...kv }));
  const value = Buffer.concat([Buffer.alloc(4), record]);
  value.writeUInt32BE(crc32c(record, crc32c(Buffer.from(key, 'latin1'), 0)) >>> 0, 0);
  return { key, value };
}

const inKey = (rows: readonly Row[]): VerifiedRow[] =>
  rows.map((row) => ({ bucketId: buckets.key.id, offset: 1, ...row }));

const step = fc.oneof(
  { weight: 6, arbitrary: fc.array(fc.constantFrom('a', 'b', 'c', '-a', '-b', '-c'), { minLength: 1, maxLength: 3 }) },
  { weight: 1, arbitrary: fc.nat(4) },
);

describe('rows', { timeout: 60_000 }, () => {
  test('accepts any store produced by transactions and compactions', async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 40 }), async (history) => {
        expect(problemsOf(rowsOf(await storeAfter(history)))).toEqual([]);
      }),
    );
  });

  test('reports a change to any byte of a version at that row', async () => {
    const rows = rowsOf(await storeAfter([['a'], ['a', 'b'], ['-a'], ['a']]));
    for (const [i, row] of rows.entries()) {
      if (row.bucketId !== buckets.key.id) continue;
      for (let at = 0; at < row.value.length; at++) {
        const value = Buffer.from(row.value);
        value[at]! ^= 0x40;
        expect(problemsOf(rows.with(i, { ...row, value }))[0]).toMatch(/^key\/0x[0-9a-f]+: checksum mismatch$/);
      }
    }
  });

  test('reports a version stored under the row key of another', async () => {
    const rows = rowsOf(await storeAfter([['a'], ['b']]));
    const [a, b] = rows as [VerifiedRow, VerifiedRow];
    expect(
      problemsOf([
        { ...a, value: b.value },
        { ...b, value: a.value },
      ]),
    ).toHaveLength(2);
  });

  test('reports a version missing from the middle of a key’s history', async () => {
    const rows = rowsOf(await storeAfter([['a'], ['a'], ['a'], ['-a'], ['a']]));
    expect(problemsOf(rows.toSpliced(0, 1))[0]).toContain('version 2 of key/a has no previous version');
    expect(problemsOf(rows.toSpliced(1, 1))).toEqual([
      expect.stringContaining('version 3 of key/a does not follow version 1'),
    ]);
    expect(problemsOf(rows.toSpliced(3, 1))[0]).toContain('version 1 of key/a does not follow version 3');
  });

  test.each([
    ['a tombstone for a missing key', [version(5, {}, 't')], 'deletion of key/a, which does not exist'],
    [
      'a first version with an earlier create revision',
      [version(5, { version: 1, createRevision: 4 })],
      'has no previous version',
    ],
    [
      'a version with the wrong mod revision',
      [version(5, { version: 1, createRevision: 5, modRevision: 6 })],
      'with mod revision 6 is stored under another revision',
    ],
    ['a row key that is not a revision', [{ key: 'x', value: Buffer.alloc(9) }], 'invalid revision key'],
    ['a value too short for a checksum', [{ key: version(5, {}).key, value: Buffer.alloc(3) }], 'checksum mismatch'],
    [
      'a missing lease',
      [version(5, { version: 1, createRevision: 5, lease: 0x2an })],
      'references lease 2a, which does not exist',
    ],
  ])('reports %s', (_, rows, reason) => {
    expect(problemsOf(inKey(rows))).toEqual([expect.stringContaining(reason)]);
  });

  test('decodes and cross-checks the buckets other than keys', () => {
    const leaseId = Buffer.alloc(8, 1).toString('latin1');
    const lease = LeaseRecord.encode(LeaseRecord.create({ id: 0x0101010101010101n, ttl: 5 }));
    const member = MemberRecord.encode(MemberRecord.create({ id: 0xabn }));
    const conf = ConfState.encode(ConfState.create({ voters: [0xabn] }));
    const row = (bucketId: number, key: string, value: Buffer): VerifiedRow => ({ bucketId, key, value, offset: 3 });
    const right = [
      row(buckets.meta.id, 'conf_state', conf),
      row(buckets.lease.id, leaseId, lease),
      row(buckets.members.id, 'ab', member),
    ];
    expect(problemsOf(right)).toEqual([]);
    expect(problemsOf(right.toSpliced(2, 1))).toEqual([
      'meta/conf_state: references member ab, which is not in the member list',
    ]);
    const learner = MemberRecord.encode(MemberRecord.create({ id: 0xabn, isLearner: true }));
    expect(problemsOf(right.with(2, row(buckets.members.id, 'ab', learner)))).toEqual([
      'members/ab: does not match the raft configuration',
    ]);
    expect(problemsOf(right.with(2, row(buckets.members.id, 'ac', member)))).toEqual([
      'members/ac: member is stored under the wrong ID',
    ]);
    const other = Buffer.alloc(8, 2).toString('latin1');
    expect(problemsOf([row(buckets.lease.id, other, lease)])[0]).toContain('lease is stored under the wrong ID');
    expect(problemsOf([row(buckets.lease.id, other, Buffer.from([0xff]))])[0]).toContain('cannot be decoded');
    expect(problemsOf([row(20, 'x', member)])).toEqual(['bucket 20/x: row belongs to an unknown bucket']);
  });

  test('reports an unknown or missing store format', () => {
    expect(problemsOf([], [])).toEqual(['format: the format row is missing']);
    expect(problemsOf([], [{ ...format, value: Buffer.from('quorate 1, in use by kvd 0.2.0') }])).toEqual([]);
    expect(problemsOf([], [{ ...format, value: Buffer.from('quorate 2') }])[0]).toContain('unsupported store format');
  });
});
