/** The record of a watch: every event under a prefix since it started, or a note of what is missing. */
import type { Batch, Source } from '../api/changes.ts';
import { numberOf, type WatchEvent } from '../api/messages.ts';
import { type ByteString, fromBase64 } from '../text/bytes.ts';

export interface RecordedEvent {
  readonly revision: number;
  readonly kind: 'created' | 'modified' | 'deleted';
  readonly key: ByteString;
  /** The start of the value: all of it, or more than {@link previewBytes}. */
  readonly preview: ByteString;
  readonly sizeBytes: number;
}

/** Revisions that were compacted before they could be read, as an inclusive range. */
export interface Gap {
  readonly first: number;
  readonly last: number;
}

/** Invariant: each event up to `revision` is counted in `total` exactly once, or lies in one of the `gaps`. */
export interface WatchRecord {
  /** Undefined until the member has first responded. Never decreases. */
  readonly revision: number | undefined;
  /** The latest events, oldest first. */
  readonly events: readonly RecordedEvent[];
  readonly total: number;
  readonly gaps: readonly Gap[];
  /** One for each member that has responded. Behind a load balancer, there can be several. */
  readonly sources: readonly Source[];
}

export const emptyRecord: WatchRecord = { revision: undefined, events: [], total: 0, gaps: [], sources: [] };
export const previewBytes = 120;
/** Older events are dropped. */
const eventsMax = 10_000;
/** Older gaps are merged into one. */
const gapsMax = 10;

/** Checks whether `source` belongs to another cluster than the record, or is a known member with a new data directory. */
export function isOtherStore({ sources }: WatchRecord, { clusterId, memberId, incarnation }: Source): boolean {
  if (sources.some((known) => known.clusterId !== clusterId)) return true;
  const before = sources.find((known) => known.memberId === memberId)?.incarnation;
  return before !== undefined && incarnation !== undefined && before !== incarnation;
}

export function withBatch(record: WatchRecord, batch: Batch): WatchRecord {
  return withChanges(withSource(record, batch.source), batch);
}

function withSource(record: WatchRecord, source: Source): WatchRecord {
  const known = record.sources.find(({ memberId }) => memberId === source.memberId);
  if (known?.incarnation !== undefined) return record;
  return { ...record, sources: [...record.sources.filter((other) => other !== known), source] };
}

function withChanges(record: WatchRecord, { events, revision, isCompacted }: Batch): WatchRecord {
  const before = record.revision ?? 0;
  if (revision <= before) return record;
  if (isCompacted) return { ...record, revision, gaps: withGap(record.gaps, { first: before + 1, last: revision }) };
  if (events.length === 0) return { ...record, revision };
  const all = [...record.events, ...events.slice(-eventsMax).map(recordedOf)];
  return { ...record, revision, events: all.slice(-eventsMax), total: record.total + events.length };
}

function withGap(gaps: readonly Gap[], gap: Gap): readonly Gap[] {
  if (gaps.length < gapsMax) return [...gaps, gap];
  return [{ first: gaps[0]!.first, last: gaps[1]!.last }, ...gaps.slice(2), gap];
}

function recordedOf({ type, kv: { key, value = '', mod_revision, version } }: WatchEvent): RecordedEvent {
  const paddingLength = value.endsWith('==') ? 2 : Number(value.endsWith('='));
  return {
    revision: numberOf(mod_revision),
    kind: type === 'DELETE' ? 'deleted' : version === '1' ? 'created' : 'modified',
    key: fromBase64(key),
    // A slice of the decoded value would keep all of it in memory.
    preview: fromBase64(value.slice(0, 4 * (previewBytes / 3 + 1))),
    sizeBytes: (value.length / 4) * 3 - paddingLength,
  };
}
