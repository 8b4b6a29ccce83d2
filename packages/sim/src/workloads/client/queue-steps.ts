/** The rules for one revision of a queue, which fail at the first wrong write of a worker. */
import type { KeyChange, KeyHistory } from './key-history.ts';
import { queuePrefix } from './queue-index.ts';

export interface JobRecord {
  readonly data: string;
  readonly failed: number;
  readonly error?: { readonly message: string; readonly crashes?: number };
}

/** Returns the rule that the latest revision of `history`, with these changes, violates. */
export function wrongQueueStep(history: KeyHistory, changes: readonly KeyChange[], wallMs: number): string | undefined {
  for (const change of changes) {
    const [, , group, worker = '', ...id] = change.key.split('/');
    if (!change.key.startsWith(queuePrefix)) continue;
    const violation =
      group === 'active'
        ? wrongClaimStep(history, changes, change, worker, id.join('/'))
        : group === 'result' && change.value === undefined
          ? wrongExpiry(history, changes, change.previous!, wallMs)
          : undefined;
    if (violation !== undefined) return violation;
  }
  return undefined;
}

function wrongClaimStep(
  { live }: KeyHistory,
  changes: readonly KeyChange[],
  claim: KeyChange,
  worker: string,
  id: string,
): string | undefined {
  const isRegistered = live.has(`${queuePrefix}worker/${worker}`);
  if (claim.value !== undefined) return isRegistered ? undefined : `job ${id} was claimed by an unregistered worker`;
  const [job, dead] = ['job', 'dead'].map((group) => changes.find(({ key }) => key === `${queuePrefix}${group}/${id}`));
  const [before, after] = [job?.previous, dead ?? job].map((one): JobRecord | null => JSON.parse(one?.value ?? 'null'));
  if (!before || !after) return undefined;
  if (after.data !== before.data) return `the record of job ${id} was replaced by that of an earlier job`;
  if (after.failed !== before.failed && after.failed !== before.failed + 1)
    return `the failures of job ${id} went from ${before.failed} to ${after.failed}`;
  const isRecovered = after.error?.message === `worker ${worker} died`;
  if (isRecovered && isRegistered) return `job ${id} was taken from a live worker`;
  if (!isRecovered) return undefined;
  if (after.failed === before.failed) return `the crash of job ${id} used no attempt`;
  return after.error?.crashes === (before.error?.crashes ?? 0) + 1
    ? undefined
    : `the crash of job ${id} was not counted`;
}

/** Only a later job with the same ID may delete a result before its time. */
function wrongExpiry(
  history: KeyHistory,
  changes: readonly KeyChange[],
  result: KeyChange,
  wallMs: number,
): string | undefined {
  const id = result.key.slice(`${queuePrefix}result/`.length);
  if (changes.some(({ key }) => key === `${queuePrefix}job/${id}`)) return undefined;
  const expiry = history.changes.find(
    ({ revision, value }) => revision === result.revision && value === `result/${id}`,
  );
  const dueMs = Number.parseInt(expiry?.key.slice(`${queuePrefix}expiry/`.length) ?? '0', 10) / 1_000;
  return wallMs < dueMs ? `the result of job ${id} was deleted ${dueMs - wallMs} ms early` : undefined;
}
