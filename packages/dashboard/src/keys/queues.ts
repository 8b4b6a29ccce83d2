/**
 * Reads job queues and schedules, and retries or removes dead jobs. The key layout, the records and
 * the transactions come from the recipes. Every read has a limit or is only a count.
 */
import {
  activeCount,
  decodeJob,
  type IndexEntry,
  type JobState,
  type LastRun,
  lastRunKey,
  type PlainTxn,
  QueueKeys,
  queuesPrefix,
  removeDeadTxn,
  retryDeadTxn,
  type StoredJob,
  scheduleQueuePrefix,
} from '@quorate/recipes/browser';
import { call, rangeReader } from '../api/gateway.ts';
import { type KeyValue, numberOf, type TxnResponse } from '../api/messages.ts';
import { type ByteString, fromBase64, fromText, prefixRange, toBase64, toLossyText, toText } from '../text/bytes.ts';
import { childrenOf, type RangeReader } from './children.ts';

/** The keys of one queue, under the prefix of the namespace in which it was created. */
export class QueueLocation {
  readonly namespace: ByteString;
  readonly keys: QueueKeys;

  constructor(namespace: ByteString, name: string) {
    this.namespace = namespace;
    this.keys = new QueueKeys(name);
  }

  /** The name of the schedule that this queue runs; undefined for an ordinary queue. */
  get scheduleName(): string | undefined {
    const { name } = this.keys;
    return name.startsWith(scheduleQueuePrefix) ? name.slice(scheduleQueuePrefix.length) : undefined;
  }

  /** Converts a key of the queue to the key in the cluster. */
  absolute(key: string): ByteString {
    return this.namespace + fromText(key);
  }

  /** Returns the queue's own name for a key that was read from the cluster. */
  relative({ key }: KeyValue): string {
    return toLossyText(fromBase64(key).slice(this.namespace.length));
  }

  encode(key: string): string {
    return toBase64(this.absolute(key));
  }

  range(group: Parameters<QueueKeys['list']>[0]): ReturnType<typeof prefixRange> {
    return prefixRange(this.absolute(this.keys.list(group)));
  }
}

export interface QueueSummary {
  readonly queue: QueueLocation;
  readonly counts: Readonly<Record<JobState, number>>;
  readonly workers: number;
  readonly isPaused: boolean;
  readonly oldest: OldestJob | undefined;
  /** The record of a schedule. Fields that are missing or invalid are undefined. */
  readonly lastRun: Partial<LastRun>;
}

/** The job that has been ready to run for the longest time. */
export interface OldestJob {
  readonly id: string;
  readonly readyAtMs: number;
  /** False if the queue has too many priorities to check them all, so an older job may exist. */
  readonly isExact: boolean;
}

export interface JobRecord {
  readonly id: string;
  /** The key of the record in the cluster. */
  readonly key: ByteString;
  readonly modRevision: number;
  readonly stored: StoredJob<unknown>;
  /** False if the value is not a job record. `stored.data` then holds its text. */
  readonly isValid: boolean;
}

export interface Page<Item> {
  readonly items: readonly Item[];
  /** Start key of the next page; undefined on the last page. */
  readonly next: ByteString | undefined;
}

const queuePageSize = 50;
/** A record can be larger than a megabyte. */
const deadPageSize = 10;
/** Maximum number of priorities that are searched for the oldest job, at one request each. */
const prioritiesMax = 10;

/** Reads one page of the queues and schedules in a namespace, sorted by key. */
export async function readQueues(
  namespace: ByteString,
  from: ByteString | undefined,
  signal: AbortSignal,
): Promise<Page<QueueSummary>> {
  const prefix = namespace + queuesPrefix;
  const { list, next } = await childrenOf({ prefix, separator: '/', from }, queuePageSize, rangeReader(signal));
  const items: QueueSummary[] = [];
  for (const { path, isFolder } of list.slice(0, queuePageSize)) {
    const name = isFolder ? toText(path.slice(prefix.length, -1)) : undefined;
    if (name) items.push(await readSummary(new QueueLocation(namespace, name), signal));
  }
  return { items, next: list[queuePageSize]?.path ?? next };
}

/** Reads the state of a queue. All counts are taken at one revision. */
export async function readSummary(queue: QueueLocation, signal: AbortSignal): Promise<QueueSummary> {
  const { keys } = queue;
  const counted = ['job', 'ready', 'delayed', 'active', 'dead', 'worker'] as const;
  const ranges = [
    { key: queue.encode(keys.paused), count_only: true },
    { key: queue.encode(keys.prefix + lastRunKey) },
    ...counted.map((group) => ({ ...queue.range(group), count_only: true })),
  ];
  const success = ranges.map((range) => ({ request_range: { ...range, serializable: true } }));
  const { responses = [] } = await call<TxnResponse>('kv/txn', { success }, { signal });
  const [paused, lastRun, ...groups] = responses.map(({ response_range }) => response_range);
  const [job = 0, ready = 0, delayed = 0, active = 0, dead = 0, workers = 0] = groups.map((group) =>
    numberOf(group?.count),
  );
  return {
    queue,
    counts: { ready, delayed, active: activeCount({ job, ready, delayed, active }), dead },
    workers,
    isPaused: numberOf(paused?.count) > 0,
    oldest: ready + delayed > 0 ? await findOldest(queue, Date.now(), rangeReader(signal)) : undefined,
    lastRun: parseLastRun(lastRun?.kvs?.[0]),
  };
}

/**
 * Finds the job that has waited longest. The ready index sorts by priority and then by time, so the
 * candidates are the first job of each priority. The first delayed job is another one if it is due,
 * because it stays in the delayed index until a worker promotes it.
 */
export async function findOldest(
  queue: QueueLocation,
  nowMs: number,
  readRange: RangeReader,
): Promise<OldestJob | undefined> {
  const first = async (range: object): Promise<{ entry: IndexEntry | undefined; more: boolean }> => {
    const { kvs: [kv] = [], more = false } = await readRange({
      ...range,
      limit: 1,
      keys_only: true,
      serializable: true,
    });
    return { entry: kv && queue.keys.parseIndex(queue.relative(kv)), more };
  };
  const { entry: delayed } = await first(queue.range('delayed'));
  const candidates = delayed !== undefined && delayed.atMicros <= nowMs * 1_000 ? [delayed] : [];
  let range = queue.range('ready');
  let isExact = false;
  for (let i = 0; i < prioritiesMax && !isExact; i++) {
    const { entry, more } = await first(range);
    isExact = !more;
    if (entry === undefined) break;
    candidates.push(entry);
    const nextPriority = queue.keys.index({ state: 'ready', priority: entry.priority - 1, atMicros: 0, id: '' });
    range = { ...range, key: queue.encode(nextPriority) };
  }
  const [oldest] = candidates.toSorted((a, b) => a.atMicros - b.atMicros);
  return oldest && { id: oldest.id, readyAtMs: oldest.atMicros / 1_000, isExact };
}

/** Reads a waiting or active job. Returns undefined if it has finished. */
export async function readJob(queue: QueueLocation, id: string, signal: AbortSignal): Promise<JobRecord | undefined> {
  const { kvs: [kv] = [] } = await rangeReader(signal)({ key: queue.encode(queue.keys.job(id)), serializable: true });
  return kv && recordOf(id, kv);
}

/** Reads one page of dead jobs, sorted by ID. */
export async function readDeadJobs(
  queue: QueueLocation,
  from: ByteString | undefined,
  signal: AbortSignal,
): Promise<Page<JobRecord>> {
  const range = { ...queue.range('dead'), ...(from !== undefined && { key: toBase64(from) }) };
  const { kvs = [], more } = await rangeReader(signal)({ ...range, limit: deadPageSize, serializable: true });
  const items = kvs.map((kv) => recordOf(queue.relative(kv).slice(queue.keys.list('dead').length), kv));
  return { items, next: more ? `${items.at(-1)!.key}\0` : undefined };
}

/** Makes a dead job ready again. Rejects if it has changed or a live job has its ID. */
export async function retryDeadJob(queue: QueueLocation, job: JobRecord): Promise<void> {
  if (await commit(queue, retryDeadTxn(queue.keys, job, Date.now()))) return;
  throw new Error('the job was already retried or removed, or another job with this ID is in the queue');
}

/** Deletes a dead job. Rejects if it has changed. */
export async function removeDeadJob(queue: QueueLocation, job: JobRecord): Promise<void> {
  if (await commit(queue, removeDeadTxn(queue.keys, job))) return;
  throw new Error('the job was already retried or removed');
}

async function commit(queue: QueueLocation, { unchanged, deletes, puts }: PlainTxn): Promise<boolean> {
  const { succeeded = false } = await call<TxnResponse>('kv/txn', {
    compare: unchanged.map(({ key, modRevision }) => ({
      key: queue.encode(key),
      target: 'MOD',
      mod_revision: modRevision,
    })),
    success: [
      ...deletes.map((key) => ({ request_delete_range: { key: queue.encode(key) } })),
      ...puts.map(({ key, value }) => ({ request_put: { key: queue.encode(key), value: toBase64(fromText(value)) } })),
    ],
  });
  return succeeded;
}

function recordOf(id: string, { key, value, mod_revision }: KeyValue): JobRecord {
  return {
    id,
    key: fromBase64(key),
    modRevision: numberOf(mod_revision),
    ...decodeJob(toLossyText(fromBase64(value))),
  };
}

function parseLastRun(kv: KeyValue | undefined): Partial<LastRun> {
  const text = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);
  try {
    const { dueMs, nextMs, job, cron, timeZone }: LastRun = JSON.parse(toLossyText(fromBase64(kv?.value)));
    const times = { ...(Number.isFinite(dueMs) && { dueMs }), ...(Number.isFinite(nextMs) && { nextMs }) };
    return { ...times, job: text(job), cron: text(cron), timeZone: text(timeZone) };
  } catch {
    return {};
  }
}
