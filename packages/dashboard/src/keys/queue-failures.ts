/**
 * Finds the failing schedules and the queues with dead jobs. It reads one record or one count for
 * each, so its cost does not depend on the number of jobs.
 */
import { decodeOutcome, lastOutcomeKey, type RunOutcome } from '@quorate/recipes/browser';
import { numberOf } from '../api/messages.ts';
import { fromBase64, toLossyText } from '../text/bytes.ts';
import { listQueues, type QueueLocation, readRanges } from './queues.ts';

export interface QueueFailures {
  readonly schedules: readonly { readonly queue: QueueLocation; readonly outcome: RunOutcome }[];
  readonly queues: readonly { readonly queue: QueueLocation; readonly deadCount: number }[];
  /** True if there are more than {@link checkedQueuesMax} queues and schedules. */
  readonly isPartial: boolean;
}

export const checkedQueuesMax = 2_000;
/** Half of the default limit on the operations in a transaction. */
const batchSize = 64;

/** Covers the keys outside of namespaces. The latest failure and the most dead jobs come first. */
export async function readQueueFailures(signal: AbortSignal): Promise<QueueFailures> {
  const { items, next } = await listQueues({ namespace: '', from: undefined, limit: checkedQueuesMax }, signal);
  const schedules: QueueFailures['schedules'][number][] = [];
  const queues: QueueFailures['queues'][number][] = [];
  for (let start = 0; start < items.length; start += batchSize) {
    const batch = items.slice(start, start + batchSize);
    const responses = await readRanges(batch.map(rangeOf), signal);
    for (const [i, queue] of batch.entries()) {
      const { kvs, count } = responses[i] ?? {};
      const outcome = decodeOutcome(toLossyText(fromBase64(kvs?.[0]?.value)));
      if (outcome !== undefined && outcome.failedRuns > 0) schedules.push({ queue, outcome });
      if (queue.scheduleName === undefined && numberOf(count) > 0) queues.push({ queue, deadCount: numberOf(count) });
    }
  }
  return {
    schedules: schedules.sort((a, b) => b.outcome.atMs - a.outcome.atMs),
    queues: queues.sort((a, b) => b.deadCount - a.deadCount),
    isPartial: next !== undefined,
  };
}

function rangeOf(queue: QueueLocation): object {
  return queue.scheduleName === undefined
    ? { ...queue.range('dead'), count_only: true }
    : { key: queue.encode(queue.keys.prefix + lastOutcomeKey) };
}
