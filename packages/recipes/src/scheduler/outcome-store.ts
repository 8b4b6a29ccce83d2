/** Records the outcomes of a schedule's attempts, which may arrive late and from any process. */
import { compare, type Limits, op, type ValueSpace } from '@quorate/client';
import type { QueueKeys } from '../queue/keys.ts';
import { decodeOutcome, lastOutcomeKey, type RunOutcome } from './last-outcome.ts';
import { lastRunKey } from './last-run.ts';

/** The part of an outcome that one attempt determines. */
export type AttemptEnd = Omit<RunOutcome, 'failedRuns' | 'lastSuccessMs'>;

/** Only the end of another attempt can cause a conflict. */
const conflictRetriesMax = 5;

export class OutcomeStore {
  readonly #db: ValueSpace;
  readonly #key: string;
  readonly #lastRunKey: string;

  constructor(db: ValueSpace, keys: QueueKeys) {
    this.#db = db;
    this.#key = keys.prefix + lastOutcomeKey;
    this.#lastRunKey = keys.prefix + lastRunKey;
  }

  async read(limits: Limits): Promise<RunOutcome | undefined> {
    return decodeOutcome(await this.#db.text.get(this.#key, limits));
  }

  /**
   * Idempotent, so it can be retried after an unknown outcome. Stores nothing for an attempt from
   * before a removal, even if the schedule has been declared again.
   */
  async record(end: AttemptEnd): Promise<void> {
    const isSameSchedule = [
      compare.version(this.#lastRunKey, '>', 0),
      compare.createRevision(this.#lastRunKey, '<', end.token),
    ];
    for (let i = 0; i <= conflictRetriesMax; i++) {
      const { value, revision } = await this.#db.text.entry(this.#key);
      const previous = decodeOutcome(value);
      // A token above the record's own revision was copied from another cluster.
      if (previous !== undefined && supersedes(previous, end) && previous.token <= revision) return;
      const isUnchanged = compare.modRevision(this.#key, '=', revision);
      const record = JSON.stringify(merge(previous, end));
      const { succeeded, responses } = await this.#db.kv.txn({
        compare: isSameSchedule,
        success: [op.txn({ compare: [isUnchanged], success: [op.put(this.#key, record)] })],
      });
      if (!succeeded || responses[0]!.responseTxn!.succeeded) return;
    }
  }
}

/** Nothing follows the final status of a claim. */
function supersedes(previous: RunOutcome, end: AttemptEnd): boolean {
  return previous.token > end.token || (previous.token === end.token && previous.status !== 'retrying');
}

function merge(previous: RunOutcome | undefined, end: AttemptEnd): RunOutcome {
  if (end.status === 'completed')
    return { ...end, failedRuns: 0, lastSuccessMs: end.atMs, lastError: previous?.lastError };
  const failedRuns = (previous?.failedRuns ?? 0) + (end.status === 'failed' ? 1 : 0);
  return { ...end, failedRuns, lastSuccessMs: previous?.lastSuccessMs };
}
