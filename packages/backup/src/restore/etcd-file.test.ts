import { inflateSync } from 'node:zlib';
import { buckets } from '@quorate/backend';
import { hasValidChecksum, isTombstoneKey, parseRowKey } from '@quorate/mvcc';
import type { SnapshotRow } from '@quorate/server';
import { fileOf } from '@quorate/server/testing';
import { crc32c } from '@quorate/wal';
import { expect, test } from 'vitest';
import { readBackup } from './backup-file.ts';
import { backupStatus } from './backup-status.ts';

/** Saved by etcdctl from etcd 3.5.30, with three keys, a lease and a compaction. */
const savedByEtcd = inflateSync(
  Buffer.from(
    'eNrtmktoE0EYx7ObTVJLW6NecrPsTSltkk2yTY5WbwpS24LVErabCVncR8huQqXUx8GT6EEQPChKC+LBkw8QwUtB8KKCQhErehIU7c2TKDqb' +
      'nYRkYx8g2Bb/P5jMfDP/mZ2dmV34vk0g4CGwfOVtzwrvFqKezQfa+cUIMXs3yyemL4Y+aj++BgAAAAAAAAAAALDl4P7S/9/F8nTs+vflee4F' +
      'VhQAAAAAAAAAANh68M28uxkPuEWT69/3M/shiw8cZPYKTTta2sNcu72X/kRoPsLs4/QnSHOT8+zHvDf+Idb+jff0j5i9QMU7W8ZbDHrXj1FD' +
      '0ZWKsd7NKFWntLqGa5bdGEcPTV2szyipabZmmayZq9dZOrE3csFxm1TWFap61XZIZaOT62M7wbpN0CvQ6UmD6cH4KXJ69VEizXI54MVoWDgn' +
      'cN5nX/HZCz77gc9+6rOXAt5/QMItl883St0CnWUiysf4fm4/X0uw6mC7IBkNxoJ1QZJVC+0CKSrEhLpAYtWhdkE8GoqF6oIUqw53ziHcz1NB' +
      'mlVHOucQqQsyrLqrKXC8IXSi2GSjG+eeqF6atCPzVz/fG+ztuvTu2fP3rz7d1qJvBIMY02uelfax3DRD0zDJknhaTScTmVQmmyrMilpBzCXi' +
      'STmTSctySspKyaycTknygFgmpDI+etgWcyfEkuOUc0NDuqUqesmynVxSGo6LUwOiqRhEzIkFUlSquiMOiKquEdNZo5+cFafm2PTzFWJYNVJY' +
      '78gbxFFW14Sa5aPsrdLYwrmWpXS5wE5aI+J4jaY9LfZd9pZy9aplFo85ikNmxZpFHxz3fv60UHQR6KNr5ene1uhSFBXdJnO0s63Rx8108ppZ' +
      'IDNs/L6iZmp2iRRGLKOsqA59WXScZ1ul7VV9TQ2djuFbIgAAAAAAAP4RwU30/xv6lz7//4zP/78B/x/+/1b3/xvOLlz77efa98K1BwAAAAAA' +
      '/wfCJvr/+P4P/x/f/xEk2B5BAnz/BwAAAAAA2587i/JY7cDYh3OTXy4/+blceZ2LVmfjS5MnpbPlfSM37/8GCq0vjQ==',
    'base64',
  ),
);

test('reports the same status as etcdutl 3.5.30 for its backup, except that only live keys count', async () => {
  expect(await backupStatus(await fileOf(savedByEtcd), crc32c)).toEqual({
    hash: 1038954437,
    revision: 8,
    totalKey: 3,
    totalSize: 20480,
    version: '',
  });
});

test('reads the history and lease of an etcd 3.5.30 backup, and adds a checksum to each version', async () => {
  const rows: SnapshotRow[] = [];
  const sink = { onRows: (more: readonly SnapshotRow[]): void => void rows.push(...more) };
  const read = await readBackup(await fileOf(savedByEtcd), sink, { checksum: crc32c, skipHashCheck: false });
  expect(read).toMatchObject({ sizeBytes: 20480, term: 2 });
  const versions = rows.filter(({ bucket }) => bucket === buckets.key);
  expect(versions.every((row) => hasValidChecksum(row, crc32c))).toBe(true);
  expect(versions.map(({ key }) => `${parseRowKey(key).main}${isTombstoneKey(key) ? ' deleted' : ''}`)).toEqual([
    ...['2', '3', '4', '5', '6', '7', '8 deleted'],
  ]);
  expect(rows.filter(({ bucket }) => bucket === buckets.lease)).toHaveLength(1);
});
