/**
 * Finds the failing and overdue schedules, the queues with dead jobs, and the queues whose jobs have no worker.
 * It reads one record or a few counts for each, so its cost does not depend on the number of jobs.
 */
import { decodeOutcome, lastOutcomeKey, lastRunKey, processPrefix, type RunOutcome } from '@quorate/recipes/browser';
import { numberOf, type RangeResponse } from '../api/messages.ts';
import { fromBase64, toLossyText } from '../text/bytes.ts';
import { isOverdue, listQueues, parseLastRun, type QueueLocation, readRanges } from './queues.ts';

export interface QueueFailures {
  readonly schedules: readonly { readonly queue: QueueLocation; readonly outcome: RunOutcome }[];
  /** Overdue schedules that are not paused, and that no process declares. */
  readonly overdue: readonly { readonly queue: QueueLocation; readonly dueMs: number }[];
  readonly queues: readonly { readonly queue: QueueLocation; readonly deadCount: number }[];
  readonly unattended: readonly UnattendedQueue[];
  /** True if there are more than {@link checkedQueuesMax} queues and schedules. */
  readonly isPartial: boolean;
}

/** A queue that is not paused and has jobs to run, but no worker. */
export interface UnattendedQueue {
  readonly queue: QueueLocation;
  /** Ready jobs, and delayed jobs that are due, which only a worker would move to the ready index. */
  readonly waitingCount: number;
  /** Jobs that were active when their worker crashed. */
  readonly interruptedCount: number;
}

export const checkedQueuesMax = 2_000;
/** Half of the default limit on the operations in a transaction. */
const batchSize = 64;

/** Covers the keys outside of namespaces. The latest failure and the most jobs come first. */
export async function readQueueFailures(signal: AbortSignal): Promise<QueueFailures> {
  const { items, next } = await listQueues({ namespace: '', from: undefined, limit: checkedQueuesMax }, signal);
  const schedules = items.filter(({ scheduleName }) => scheduleName !== undefined);
  const queues = items.filter(({ scheduleName }) => scheduleName === undefined);
  return {
    schedules: await findFailing(schedules, signal),
    overdue: await findOverdue(schedules, signal),
    queues: await findDeadJobs(queues, signal),
    // A schedule starts its worker on demand.
    unattended: await findUnattended(queues, signal),
    isPartial: next !== undefined,
  };
}

async function findFailing(all: readonly QueueLocation[], signal: AbortSignal): Promise<QueueFailures['schedules']> {
  const rows = await readEach(all, (queue) => [{ key: queue.encode(queue.keys.prefix + lastOutcomeKey) }], signal);
  const failing = rows.flatMap(({ queue, responses: [record] }) => {
    const outcome = decodeOutcome(toLossyText(fromBase64(record?.kvs?.[0]?.value)));
    return outcome !== undefined && outcome.failedRuns > 0 ? [{ queue, outcome }] : [];
  });
  return failing.sort((a, b) => b.outcome.atMs - a.outcome.atMs);
}

async function findOverdue(all: readonly QueueLocation[], signal: AbortSignal): Promise<QueueFailures['overdue']> {
  const rangesOf = (queue: QueueLocation): object[] => [
    { key: queue.encode(queue.keys.prefix + lastRunKey) },
    { key: queue.encode(queue.keys.paused), count_only: true },
    { ...queue.under(processPrefix(queue.keys)), count_only: true },
    { ...queue.range('worker'), count_only: true },
  ];
  const overdue = (await readEach(all, rangesOf, signal)).flatMap(({ queue, responses: [record, ...exemptions] }) => {
    const { nextMs } = parseLastRun(record?.kvs?.[0]);
    const isExempt = exemptions.some((range) => numberOf(range?.count) > 0);
    return nextMs !== undefined && isOverdue(nextMs) && !isExempt ? [{ queue, dueMs: nextMs }] : [];
  });
  return overdue.sort((a, b) => b.dueMs - a.dueMs);
}

async function findDeadJobs(all: readonly QueueLocation[], signal: AbortSignal): Promise<QueueFailures['queues']> {
  const rows = await countEach(all, (queue) => [queue.range('dead')], signal);
  return rows
    .flatMap(({ queue, counts: [deadCount = 0] }) => (deadCount > 0 ? [{ queue, deadCount }] : []))
    .sort((a, b) => b.deadCount - a.deadCount);
}

async function findUnattended(all: readonly QueueLocation[], signal: AbortSignal): Promise<UnattendedQueue[]> {
  const workers = await countEach(all, (queue) => [queue.range('worker')], signal);
  const candidates = workers.filter(({ counts: [count] }) => count === 0).map(({ queue }) => queue);
  const notDue = { state: 'delayed', priority: 0, atMicros: Date.now() * 1_000, id: '' } as const;
  const rangesOf = (queue: QueueLocation): object[] => [
    { key: queue.encode(queue.keys.paused) },
    queue.range('ready'),
    { ...queue.range('delayed'), range_end: queue.encode(queue.keys.index(notDue)) },
    queue.range('active'),
  ];
  return (await countEach(candidates, rangesOf, signal))
    .flatMap(({ queue, counts: [paused = 0, ready = 0, due = 0, active = 0] }) =>
      paused === 0 && ready + due + active > 0 ? [{ queue, waitingCount: ready + due, interruptedCount: active }] : [],
    )
    .sort((a, b) => b.waitingCount - a.waitingCount);
}

async function countEach(
  queues: readonly QueueLocation[],
  rangesOf: (queue: QueueLocation) => readonly object[],
  signal: AbortSignal,
): Promise<{ queue: QueueLocation; counts: number[] }[]> {
  const countsOf = (queue: QueueLocation): object[] => rangesOf(queue).map((range) => ({ ...range, count_only: true }));
  const rows = await readEach(queues, countsOf, signal);
  return rows.map(({ queue, responses }) => ({ queue, counts: responses.map((range) => numberOf(range?.count)) }));
}

/** Reads the ranges of many queues in batches. */
async function readEach(
  queues: readonly QueueLocation[],
  rangesOf: (queue: QueueLocation) => readonly object[],
  signal: AbortSignal,
): Promise<{ queue: QueueLocation; responses: (RangeResponse | undefined)[] }[]> {
  const rangesByQueue = queues.map(rangesOf);
  const ranges = rangesByQueue.flat();
  const responses: (RangeResponse | undefined)[] = [];
  for (let start = 0; start < ranges.length; start += batchSize)
    responses.push(...(await readRanges(ranges.slice(start, start + batchSize), signal)));
  return queues.map((queue, i) => ({ queue, responses: responses.splice(0, rangesByQueue[i]!.length) }));
}
