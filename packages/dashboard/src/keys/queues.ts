/**
 * Reads job queues and schedules. The key layout and the records come from the recipes. Every read
 * has a limit or is only a count.
 */
import {
  activeCount,
  decodeClaimedAtMs,
  decodeJob,
  decodeOutcome,
  decodeProgress,
  findOldest,
  type JobState,
  type LastRun,
  lastOutcomeKey,
  lastRunKey,
  type OldestJob,
  type PlainTxn,
  processPrefix,
  QueueKeys,
  queuesPrefix,
  type RunOutcome,
  type StoredCompletion,
  type StoredJob,
  scheduleQueuePrefix,
} from '@quorate/recipes/browser';
import { call, rangeReader } from '../api/gateway.ts';
import { type KeyValue, numberOf, type RangeResponse, type TxnResponse } from '../api/messages.ts';
import { type ByteString, fromBase64, fromText, prefixRange, toBase64, toLossyText } from '../text/bytes.ts';
import { namesUnder, type Page } from './children.ts';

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
    return this.under(this.keys.list(group));
  }

  under(prefix: string): ReturnType<typeof prefixRange> {
    return prefixRange(this.absolute(prefix));
  }
}

export type ListedState = JobState | 'completed';

export interface QueueSummary {
  readonly queue: QueueLocation;
  /** False if the queue has no keys. */
  readonly exists: boolean;
  /** `completed` counts the jobs in the history, so it is 0 for a queue that keeps none. */
  readonly counts: Readonly<Record<ListedState, number>>;
  /** The key of the job that completed last. Later completions have smaller keys. */
  readonly newestCompleted: ByteString | undefined;
  /** For a schedule, the processes that declare it. They have a worker only around a run. */
  readonly workers: number;
  readonly isPaused: boolean;
  readonly oldest: OldestJob | undefined;
  /** True if the next delayed job is waiting for a retry. */
  readonly isBackingOff: boolean;
  /** The record of a schedule. Fields that are missing or invalid are undefined. */
  readonly lastRun: Partial<LastRun>;
  readonly lastOutcome: RunOutcome | undefined;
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

export interface ListedJob extends JobRecord {
  /** When a waiting job became or becomes ready. */
  readonly readyAtMs?: number;
  /** The key that puts a waiting or active job in its state. */
  readonly entry?: PlainTxn['unchanged'][number];
  /** The worker of an active job. */
  readonly worker?: string;
  /** True if that worker has crashed or lost its lease, and no other has recovered the job yet. */
  readonly isInterrupted?: boolean;
  /** When the attempt of an active job started. The records of 0.12.0 and earlier lack it. */
  readonly startedAtMs?: number | undefined;
  readonly completion?: Completion;
}

/** The outcome of a completed job. Times that are missing or invalid are undefined. */
export interface Completion {
  readonly result: unknown;
  readonly addedAtMs: number | undefined;
  readonly startedAtMs: number | undefined;
  readonly finishedAtMs: number | undefined;
}

const queuePageSize = 50;
/** A record can be larger than a megabyte. */
export const jobPageSize = 10;

/** A run that has not started this long after its scheduled time is overdue. */
const overdueMs = 10_000;

export function isOverdue(nextMs: number): boolean {
  return Date.now() - nextMs > overdueMs;
}

/** Reads one page of the queues and schedules in a namespace, sorted by key. */
export async function readQueues(
  namespace: ByteString,
  from: ByteString | undefined,
  signal: AbortSignal,
): Promise<Page<QueueSummary>> {
  const { items: queues, next } = await listQueues({ namespace, from, limit: queuePageSize }, signal);
  const items: QueueSummary[] = [];
  for (const queue of queues) items.push(await readSummary(queue, signal));
  return { items, next };
}

/** Lists queues and schedules by key, skipping over their jobs. */
export async function listQueues(
  { namespace, from, limit }: { namespace: ByteString; from: ByteString | undefined; limit: number },
  signal: AbortSignal,
): Promise<Page<QueueLocation>> {
  const { items, next } = await namesUnder({ prefix: namespace + queuesPrefix, from }, limit, rangeReader(signal));
  return { items: items.map((name) => new QueueLocation(namespace, name)), next };
}

/** Reads the state of a queue. The counts of unfinished and dead jobs are taken at one revision. */
export async function readSummary(queue: QueueLocation, signal: AbortSignal): Promise<QueueSummary> {
  const { keys } = queue;
  const counted = ['job', 'ready', 'delayed', 'active', 'dead', 'worker'] as const;
  const ranges = [
    { key: queue.encode(keys.paused), count_only: true },
    { key: queue.encode(keys.prefix + lastRunKey) },
    { key: queue.encode(keys.prefix + lastOutcomeKey) },
    { ...queue.range('delayed'), limit: 1 },
    { ...queue.under(processPrefix(keys)), count_only: true },
    { ...queue.range('completed'), limit: 1, keys_only: true },
    { ...queue.under(keys.prefix), count_only: true },
  ];
  const countRanges = counted.map((group) => ({ ...queue.range(group), count_only: true }));
  const [[paused, lastRun, lastOutcome, nextDelayed, processes, history, all], groups] = await Promise.all([
    readRanges(ranges, signal),
    readRanges(countRanges, signal),
  ]);
  const [job = 0, ready = 0, delayed = 0, active = 0, dead = 0, workers = 0] = groups.map((group) =>
    numberOf(group?.count),
  );
  const completed = numberOf(history?.count);
  const newest = history?.kvs?.[0];
  return {
    queue,
    // With a slash, the name would select a part of another queue.
    exists: numberOf(all?.count) > 0 && !keys.name.includes('/'),
    counts: { ready, delayed, active: activeCount({ job, ready, delayed, active }), dead, completed },
    newestCompleted: newest && fromBase64(newest.key),
    workers: Math.max(workers, numberOf(processes?.count)),
    isPaused: numberOf(paused?.count) > 0,
    oldest: ready + delayed > 0 ? await readOldest(queue, signal) : undefined,
    isBackingOff: await isRetry(queue, nextDelayed?.kvs?.[0], signal),
    lastRun: parseLastRun(lastRun?.kvs?.[0]),
    lastOutcome: decodeOutcome(toLossyText(fromBase64(lastOutcome?.kvs?.[0]?.value))),
  };
}

/** Reads a waiting or active job. Returns undefined if it has finished. */
export async function readJob(queue: QueueLocation, id: string, signal: AbortSignal): Promise<JobRecord | undefined> {
  const { kvs: [kv] = [] } = await rangeReader(signal)({ key: queue.encode(queue.keys.job(id)), serializable: true });
  return kv && recordOf(id, kv);
}

/** Reads what the running attempt of a job has reported. Returns undefined if there is nothing. */
export async function readProgress(queue: QueueLocation, id: string, signal: AbortSignal): Promise<unknown> {
  const key = queue.encode(queue.keys.progress(id));
  const { kvs: [kv] = [] } = await rangeReader(signal)({ key, serializable: true });
  return kv && decodeProgress(toLossyText(fromBase64(kv.value)));
}

/** Reads one page of jobs in key order: waiting jobs in processing order, completed jobs newest first. */
export async function readJobs(
  queue: QueueLocation,
  { state, from }: { readonly state: ListedState; readonly from: ByteString | undefined },
  signal: AbortSignal,
): Promise<Page<ListedJob>> {
  const { keys } = queue;
  const range = { ...queue.range(state), ...(from !== undefined && { key: toBase64(from) }) };
  const { kvs = [], more } = await rangeReader(signal)({ ...range, limit: jobPageSize, serializable: true });
  const jobs = kvs.map(async (kv): Promise<ListedJob | undefined> => {
    const key = queue.relative(kv);
    if (state === 'dead') return recordOf(key.slice(keys.list('dead').length), kv);
    if (state === 'completed') return completedJobOf(queue, kv);
    const entry = state === 'active' ? keys.parseActive(key) : keys.parseIndex(key);
    const job = entry && (await readJob(queue, entry.id, signal));
    if (entry === undefined || job === undefined) return undefined;
    const listed = { ...job, entry: { key, modRevision: numberOf(kv.mod_revision) } };
    if (!('worker' in entry)) return { ...listed, readyAtMs: entry.atMicros / 1_000 };
    const [worker] = await readRanges([{ key: queue.encode(keys.worker(entry.worker)), count_only: true }], signal);
    const startedAtMs = decodeClaimedAtMs(toLossyText(fromBase64(kv.value)));
    return { ...listed, worker: entry.worker, isInterrupted: numberOf(worker?.count) === 0, startedAtMs };
  });
  const items = (await Promise.all(jobs)).filter((job) => job !== undefined);
  return { items, next: more ? `${fromBase64(kvs.at(-1)!.key)}\0` : undefined };
}

/** Reads the ranges at one revision. */
export async function readRanges(
  ranges: readonly object[],
  signal?: AbortSignal,
): Promise<(RangeResponse | undefined)[]> {
  const success = ranges.map((range) => ({ request_range: { ...range, serializable: true } }));
  const { responses = [] } = await call<TxnResponse>('kv/txn', { success }, { signal });
  return responses.map(({ response_range }) => response_range);
}

function readOldest(queue: QueueLocation, signal: AbortSignal): Promise<OldestJob | undefined> {
  return findOldest(queue.keys, Date.now(), async (state, from) => {
    const range = { ...queue.range(state), key: queue.encode(from), limit: 1, keys_only: true, serializable: true };
    const { kvs: [kv] = [], more = false } = await rangeReader(signal)(range);
    return { key: kv && queue.relative(kv), more };
  });
}

/** Checks whether the job of a delayed index key has failed before. */
async function isRetry(queue: QueueLocation, delayed: KeyValue | undefined, signal: AbortSignal): Promise<boolean> {
  const entry = delayed && queue.keys.parseIndex(queue.relative(delayed));
  return entry !== undefined && ((await readJob(queue, entry.id, signal))?.stored.failed ?? 0) > 0;
}

export function recordOf(id: string, { key, value, mod_revision }: KeyValue): JobRecord {
  return {
    id,
    key: fromBase64(key),
    modRevision: numberOf(mod_revision),
    ...decodeJob(toLossyText(fromBase64(value))),
  };
}

function completedJobOf(queue: QueueLocation, kv: KeyValue): ListedJob {
  const { id, finishedAtMs } = queue.keys.parseCompleted(queue.relative(kv));
  const job = recordOf(id, kv);
  if (!job.isValid) return job;
  const { result, addedAtMs, startedAtMs }: StoredCompletion<unknown> = job.stored;
  const valid = (atMs: unknown): number | undefined => (typeof atMs === 'number' && atMs > 0 ? atMs : undefined);
  const times = { addedAtMs: valid(addedAtMs), startedAtMs: valid(startedAtMs), finishedAtMs: valid(finishedAtMs) };
  return { ...job, completion: { result, ...times } };
}

export function parseLastRun(kv: KeyValue | undefined): Partial<LastRun> {
  const text = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);
  try {
    const { dueMs, nextMs, requestedMs, job, cron, timeZone }: LastRun = JSON.parse(toLossyText(fromBase64(kv?.value)));
    const times = { ...(Number.isFinite(dueMs) && { dueMs }), ...(Number.isFinite(nextMs) && { nextMs }) };
    const request = Number.isFinite(requestedMs) && { requestedMs };
    return { ...times, ...request, job: text(job), cron: text(cron), timeZone: text(timeZone) };
  } catch {
    return {};
  }
}
