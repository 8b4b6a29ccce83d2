/** Lists dead jobs with the latest failure first. A job's key under `dead/` is created when it dies. */
import { rangeReader } from '../api/gateway.ts';
import { type KeyValue, numberOf } from '../api/messages.ts';
import { type ByteString, fromBase64 } from '../text/bytes.ts';
import type { Page } from './children.ts';
import { type JobRecord, jobPageSize, type QueueLocation, recordOf } from './queues.ts';

/** The end of a page. Jobs that died in one revision are sorted by key. */
interface Cursor {
  readonly revision: number;
  readonly key: ByteString;
  /** The number of jobs of that revision on this page and the earlier ones. */
  readonly tieCount: number;
}

/** The member visits every dead job to sort them, so more than this many are listed by ID. */
export const sortedDeadJobsMax = 20_000;

export async function readLatestDeadJobs(
  queue: QueueLocation,
  from: ByteString | undefined,
  signal: AbortSignal,
): Promise<Page<JobRecord>> {
  const read = rangeReader(signal);
  const { revision, key, tieCount }: Cursor =
    from === undefined ? { revision: 0, key: '', tieCount: 0 } : JSON.parse(from);
  const order = { sort_target: 'CREATE', sort_order: 'DESCEND', max_create_revision: revision };
  const limit = tieCount + jobPageSize;
  const { kvs = [], more } = await read({
    ...queue.range('dead'),
    ...order,
    limit,
    keys_only: true,
    serializable: true,
  });
  const remaining = kvs.filter((kv) => revisionOf(kv) !== revision || fromBase64(kv.key) > key);
  const page = remaining.slice(0, jobPageSize);
  const records = await Promise.all(
    page.map(async (kv) => (await read({ key: kv.key, serializable: true })).kvs ?? []),
  );
  const items = records.flat().map((kv) => recordOf(queue.relative(kv).slice(queue.keys.list('dead').length), kv));
  const last = page.at(-1);
  if (last === undefined || !(more || remaining.length > page.length)) return { items, next: undefined };
  const ties = kvs.slice(0, kvs.indexOf(last) + 1).filter((kv) => revisionOf(kv) === revisionOf(last));
  const next: Cursor = { revision: revisionOf(last), key: fromBase64(last.key), tieCount: ties.length };
  return { items, next: JSON.stringify(next) };
}

function revisionOf(kv: KeyValue): number {
  return numberOf(kv.create_revision);
}
