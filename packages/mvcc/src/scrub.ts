/**
 * Scans the store for latent corruption, incrementally and concurrently with writes and compaction.
 * Key rows are read through both access paths. A sequential scan, as used by hashes, watches and
 * startup, verifies checksums and compares each row with the index. Lookups by revision, as used by
 * ranges, detect rows that exist but are unreachable. Rows of other buckets are read once and
 * verified by the backend's checksum.
 */
import { allBuckets, type Backend, buckets, type RowRun } from '@quorate/backend';
import { CorruptionError, type Key } from '@quorate/base';
import { readKeyValueKey } from '@quorate/proto';
import type { TreeIndex } from './index/tree-index.ts';
import { none } from './index/version-table.ts';
import { rowKey } from './revision.ts';
import type { StoredRow } from './row-checksum.ts';
import type { RowStore } from './row-store.ts';
import type { ScrubSlice } from './types.ts';

/** Limits of one slice, which takes about 0.25 ms and barely affects put latency. */
const slice = { rowsMax: 64, sizeBytes: 64 * 1024 } as const;
/** Maximum keys per slice in the lookup pass. A slice ends sooner if they have many versions. */
const keysPerSlice = 64;

/** The store to scrub. */
export interface ScrubParts {
  readonly index: TreeIndex;
  readonly rows: RowStore;
  readonly currentRevision: number;
  readonly compactRevision: number;
}

/** Reads every bucket except the key bucket once. Throws CorruptionError for a corrupt row. */
export function* scrubOthers(backend: Backend): Generator<ScrubSlice> {
  for (const bucket of allBuckets) {
    if (bucket.id === buckets.key.id) continue;
    for (let from: Key | undefined = ''; from !== undefined; ) {
      const rows = backend.range(bucket, { from, limit: slice.rowsMax });
      yield { rows: rows.length, sizeBytes: rows.reduce((sum, { value }) => sum + value.length, 0) };
      from = rows.length < slice.rowsMax ? undefined : `${rows.at(-1)!.key}\0`;
    }
  }
}

/** Checks all key versions once. Throws CorruptionError for a corrupt, missing or unindexed row. */
export function* scrub(parts: ScrubParts): Generator<ScrubSlice> {
  let last: Key = '';
  const visit = (row: StoredRow): void => {
    assertIndexed(parts, row);
    last = row.rowKey;
  };
  // Leave newer rows to the next pass, because writers can outpace the scrubber.
  for (const read of parts.rows.scan(parts.currentRevision + 1, slice, visit)) {
    yield { ...read, next: () => [{ ...slice, from: `${last}\0` }] };
  }
  // There should be no rows beyond the current revision. Any found there are not in the index.
  yield* parts.rows.scan(Number.POSITIVE_INFINITY, slice, visit, parts.currentRevision + 1);
  for (let cursor: ScrubCursor | undefined = { key: '', at: undefined }; cursor !== undefined; ) {
    const read: Read = { rows: 0, sizeBytes: 0, row: (main, sub) => parts.rows.read(main, sub) };
    const next: ScrubCursor | undefined = readVersions(parts, cursor, read);
    cursor = next;
    yield { rows: read.rows, sizeBytes: read.sizeBytes, next: () => (next === undefined ? [] : rowsAt(parts, next)) };
  }
}

/** Returns the rows of the slice that starts at `cursor`. */
function rowsAt(parts: ScrubParts, cursor: ScrubCursor): RowRun[] {
  const runs: RowRun[] = [];
  const row = (main: number, sub: number): number =>
    runs.push({ ...slice, from: rowKey(main, sub, false), rowsMax: 1 });
  readVersions(parts, cursor, { rows: 0, sizeBytes: 0, row });
  return runs;
}

/**
 * The resume point of the lookup pass: the version of `key` at revision `at`, or the start of `key`
 * if `at` is undefined.
 */
interface ScrubCursor {
  readonly key: Key;
  readonly at: number | undefined;
}

/** The progress of a slice and its per-row callback. */
interface Read {
  rows: number;
  sizeBytes: number;
  readonly row: (main: number, sub: number) => unknown;
}

/**
 * Checks that a row is in the index. Compacted rows are exempt, because they may leave the index
 * first.
 */
function assertIndexed({ index, compactRevision }: ScrubParts, row: StoredRow): void {
  if (row.main <= compactRevision) return;
  const { main, sub } = row;
  const id = index.findAny(readKeyValueKey(row.record), main);
  if (id !== none && index.versions.main(id) === main) return;
  throw new CorruptionError('backend', 'row is not in the index', { main, sub });
}

/**
 * Reads one slice of uncompacted versions in key order. Returns the resume point, or undefined at
 * the end.
 */
function readVersions(parts: ScrubParts, { key, at }: ScrubCursor, read: Read): ScrubCursor | undefined {
  const { index } = parts;
  if (at !== undefined) {
    const rest = readKey(parts, index.findAny(key, at), read);
    return rest === undefined ? { key: `${key}\0`, at: undefined } : { key, at: rest };
  }
  let inside: ScrubCursor | undefined;
  const next = index.ascend(
    { from: key, to: undefined, at: parts.currentRevision },
    (id, position) => {
      const rest = readKey(parts, id, read);
      if (rest !== undefined) inside = { key: position.key, at: rest };
      return rest === undefined;
    },
    keysPerSlice,
  );
  return inside ?? (next === undefined ? undefined : { key: next, at: undefined });
}

/**
 * Reads version `newest` of a key and its older uncompacted versions. Returns the revision to
 * resume at if the slice is full, or undefined when the key is done. A revision is never split
 * across slices.
 */
function readKey({ index, compactRevision }: ScrubParts, newest: number, read: Read): number | undefined {
  const { versions } = index;
  let lastMain = Number.POSITIVE_INFINITY;
  for (let id = newest; id !== none; id = versions.older(id)) {
    const main = versions.main(id);
    if (id !== newest && main <= compactRevision) return undefined;
    if (main !== lastMain && (read.rows >= slice.rowsMax || read.sizeBytes >= slice.sizeBytes)) return main;
    lastMain = main;
    if (versions.isTombstone(id)) continue;
    read.rows++;
    read.sizeBytes += versions.sizeBytes(id);
    read.row(main, versions.sub(id));
  }
  return undefined;
}
