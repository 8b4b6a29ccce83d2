/** A worker's claim on a job, and how to find out from the store's history what ended it. */
import { ClosedError, type Compare, type KeyValue, op, type ValueSpace } from '@quorate/client';
import { isCompacted, isTransient, within } from '@quorate/client/internal';
import type { QueueKeys } from './keys.ts';
import { decodeJob, type StoredJob } from './stored-job.ts';

/**
 * The exclusive right to run a job and record its outcome. Every way to end a claim, except giving
 * it up in a full store, rewrites or deletes the job's record.
 */
export interface Claim<Data> {
  readonly id: string;
  /** Belongs to the handler, which may modify it, so it is never written back. */
  readonly data: Data;
  /** The other fields of the record. */
  readonly stored: Omit<StoredJob<Data>, 'data'>;
  readonly isValid: boolean;
  /** The record as it was claimed or updated. `createRevision` tells jobs with one id apart. */
  readonly record: Pick<KeyValue, 'createRevision' | 'modRevision'> & { readonly text: string };
  /** The revision of the claim. */
  readonly token: number;
  /** Holds for as long as the claim is valid. */
  readonly guard: Compare;
  /** The job's key under `active/`, or under `held/` for an untracked claim. */
  readonly key: string;
  /** True if the job may have a key under `progress/`, which ends with the claim. */
  readonly hasProgress?: boolean;
  /** True if the job is run again, because its handler could not commit it along with its history. */
  readonly omitsHistory?: boolean;
}

/** `unchanged`: the record is still as it was claimed. `unknown`: the history is compacted or cannot be read. */
export type ClaimEnd =
  | { readonly kind: 'completed' | 'cleared' | 'unchanged' | 'unknown' }
  /** The job was requeued or moved to the dead-letter queue with this record. */
  | { readonly kind: 'rewritten'; readonly record: string };

const historyTimeoutMs = 10_000;

export function toClaim<Data>(
  { value, createRevision, modRevision }: KeyValue,
  { id, key, token, guard }: Pick<Claim<Data>, 'id' | 'key' | 'token' | 'guard'>,
): Claim<Data> {
  const record = { text: value.toString(), createRevision, modRevision };
  const { stored, isValid } = decodeJob<Data>(record.text);
  return { id, data: stored.data, stored, isValid, record, token, guard, key };
}

/** Returns the job with a new copy of its stored data. */
export function storedJobOf<Data>({ stored, record }: Claim<Data>): StoredJob<Data> {
  return { ...stored, data: decodeJob<Data>(record.text).stored.data };
}

/** Reads the first change of the job's record since the claim. */
export async function readClaimEnd(
  db: ValueSpace,
  keys: QueueKeys,
  { id, key, token, record }: Claim<unknown>,
  halted: AbortSignal,
): Promise<ClaimEnd> {
  try {
    return await within(db, { timeoutMs: historyTimeoutMs, signal: halted }, async (signal): Promise<ClaimEnd> => {
      const [current] = (await db.kv.get(keys.job(id), { keysOnly: true }, { signal })).kvs;
      if (current?.modRevision === record.modRevision) return { kind: 'unchanged' };
      const revision = await firstChangeAfter(db, keys.job(id), Math.max(token, record.modRevision), signal);
      const markers = [keys.cleared(id), keys.canceled(keys.parseActive(key).worker, id)];
      const success = [keys.job(id), keys.dead(id), ...markers].map((one) => op.get(one, { revision }));
      const { responses } = await db.kv.txn({ success }, { signal });
      const [job, dead, cleared, canceled] = responses.map(({ responseRange }) =>
        responseRange!.kvs.find(({ modRevision }) => modRevision === revision),
      );
      const rewritten = job ?? dead;
      if (rewritten !== undefined) return { kind: 'rewritten', record: rewritten.value.toString() };
      return { kind: (cleared ?? canceled) === undefined ? 'completed' : 'cleared' };
    });
  } catch (error) {
    if (!isCompacted(error) && !isTransient(error)) throw error;
    return { kind: 'unknown' };
  }
}

async function firstChangeAfter(db: ValueSpace, key: string, revision: number, signal: AbortSignal): Promise<number> {
  for await (const update of db.watch(key, { startRevision: revision + 1, requireLeader: true, signal }))
    if (update.kind === 'events' && update.events.length > 0) return update.events[0]!.kv.modRevision;
  signal.throwIfAborted();
  throw new ClosedError();
}
