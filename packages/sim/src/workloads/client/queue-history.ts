/** The rules for the completed jobs that a queue keeps, checked at each revision. */
import type { QueueOptions } from '@quorate/recipes/queue';
import type { KeyChange, KeyHistory } from './key-history.ts';
import { dataOf, queuePrefix } from './queue-index.ts';

export const completedPrefix: string = `${queuePrefix}completed/`;
const lastPrefix = `${queuePrefix}last-completed/`;
/** The length of the two inverted numbers that precede the ID in a record's key. */
const orderLength = 33;

/** Returns the rule that the latest revision of `history`, with these changes, violates. */
export function wrongHistoryStep(
  history: KeyHistory,
  changes: readonly KeyChange[],
  { keepCompletedCount, keepCompletedMs }: QueueOptions,
  wallMs: number,
): string | undefined {
  for (const change of changes.filter(({ key }) => key.startsWith(completedPrefix))) {
    const name = change.key.slice(completedPrefix.length);
    const [order, id] = [name.slice(0, orderLength), name.slice(orderLength + 1)];
    const last = changes.find(({ key }) => key === lastPrefix + id);
    if (change.value !== undefined) {
      const job = changes.find(({ key, value }) => key === `${queuePrefix}job/${id}` && value === undefined)?.previous;
      if (job === undefined || dataOf(job) !== dataOf(change)) return `job ${id} was recorded without completing`;
      if (last?.value !== order) return `the record of job ${id} cannot be found by its ID`;
      continue;
    }
    if (history.live.get(lastPrefix + id)?.value === order || (last !== undefined && last.previous!.value !== order))
      return `the record of job ${id} was not deleted together with its own ID`;
    const newerCount = history.under(completedPrefix).filter(({ key }) => key < change.key).length;
    const isExpired = keepCompletedMs !== undefined && 9e15 - Number.parseInt(order, 10) + keepCompletedMs <= wallMs;
    if (!isExpired && (keepCompletedCount === undefined || newerCount < keepCompletedCount))
      return `the record of job ${id} was deleted early`;
  }
  return undefined;
}
