/** Commits the writes of kvctl and of a restore together with their plans, which keep the indexes of collections right. */
import { keyFromBytes, keyToBytes } from '@quorate/base';
import { compare, KvError, op, type RequestOp, type Transaction, type TxnResponse } from '@quorate/client';
import { endOfPrefix, isDenied, isLeaseNotFound, isTooLarge, keyOf } from '@quorate/client/internal';
import { newId } from './catalog.ts';
import { DuplicateError } from './errors.ts';
import type { Index } from './format.ts';
import { isSchema, type KeyWrite, planWrites, type ReadKeys, rootsAffectedBy, rootsOf, schemaOf } from './tool-plan.ts';

export { DuplicateError };

export type TxnOutcome = Pick<TxnResponse, 'succeeded' | 'responses'>;
export type SendTxn<Outcome extends TxnOutcome = TxnOutcome> = (txn: Transaction) => Promise<Outcome>;

/** Each conflict means that another client has written one of the same records, or the schema. */
const attemptsMax = 100;

/** Limits the memory of {@link DeferredPuts}. Each put counts with its key, its value and the objects that hold them. */
const deferredBytesMax = 128 * 2 ** 20;
const deferredOverheadBytes = 1_024;

/** Returns false if the operations can be sent as they are, whatever the store holds. */
export function mayAffectIndexes(ops: readonly RequestOp[]): boolean {
  return ops.flatMap(writeOf).some((write) => rootsAffectedBy(write).length > 0);
}

/**
 * Commits a transaction without nested ones, and the entries of the records that it writes. The result has only the
 * responses of `txn`. If the branch that the comparisons select would corrupt an index, it writes nothing, and
 * rejects with DuplicateError or TypeError.
 */
export async function commitWithEntries<Outcome extends TxnOutcome>(
  send: SendTxn<Outcome>,
  txn: Transaction,
): Promise<Outcome> {
  const { success = [], failure = [] } = txn;
  if (!mayAffectIndexes([...success, ...failure])) return send(txn);
  const read = readerOf(send);
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const [onSuccess, onFailure] = await Promise.all([planBranch(read, success), planBranch(read, failure)]);
    const outcome = await send({
      compare: [...onSuccess.compare, ...onFailure.compare],
      success: [op.txn({ compare: txn.compare ?? [], success: onSuccess.ops, failure: onFailure.ops })],
    });
    if (!outcome.succeeded) continue;
    const { succeeded, responses } = outcome.responses[0]!.responseTxn!;
    const { rejection } = succeeded ? onSuccess : onFailure;
    if (rejection !== undefined) throw rejection;
    return { ...outcome, succeeded, responses: responses.slice(0, (succeeded ? success : failure).length) };
  }
  throw new Error('other clients keep changing the same records of a collection; nothing was written, so retry');
}

/** Returns true for the schema of a collection. */
export function isStoredSchema(key: string, value: Uint8Array): boolean {
  return key.endsWith('/schema') && key === `${rootsOf(key).at(-1)}schema` && isSchema(value);
}

/** Returns true for a schema, an entry or a checkpoint. A copy of a collection skips these, and derives them instead. */
export function isDerived(key: string, value: Uint8Array): boolean {
  return /collection\/[^/]+\/index\/[\da-z]{8}\/(?:entries\/|checkpoint$)/.test(key) || isStoredSchema(key, value);
}

/** Gives a collection that has no schema the ready indexes of a copied one. They need a build only if it has records. */
export async function createSchema(send: SendTxn, schemaKey: string, copied: Uint8Array): Promise<void> {
  const root = rootsOf(schemaKey).at(-1)!;
  const schema = schemaOf(root, copied);
  const [key, records] = [keyToBytes(schemaKey), keyToBytes(`${root}records/`)];
  // An id never becomes live again, because a process may be deleting its keys.
  const ready = schema.indexes.filter(({ state }) => state === 'ready').map((index) => ({ ...index, id: newId() }));
  const put = (state: Index['state']): RequestOp[] => [
    op.put(key, JSON.stringify({ ...schema, indexes: ready.map((index) => ({ ...index, state })) })),
  ];
  const hasNoRecords = { ...compare.version(records, '=', 0), rangeEnd: endOfPrefix(records) };
  await send({
    compare: [compare.version(key, '=', 0)],
    success: [op.txn({ compare: [hasNoRecords], success: put('ready'), failure: put('building') })],
  });
}

/** Whether the comparisons of a deferred put held, or why it was not written. */
export type DeferredOutcome = boolean | Error;

interface DeferredPut<Source> {
  readonly key: string;
  readonly txn: Transaction;
  readonly source: Source;
}

/**
 * Holds the puts of a copy that were rejected as duplicates, because a later put may still free their values.
 * Each is committed after the put of the record that owns its values, or with it if they exchange values.
 */
export class DeferredPuts<Source> {
  readonly #puts = new Map<string, DeferredPut<Source>>();
  #sizeBytes = 0;

  /** Takes a transaction with one put. Returns false if `error` is final, which a duplicate is once the limit is reached. */
  add(error: unknown, txn: Transaction, source: Source): boolean {
    if (!(error instanceof DuplicateError) || this.#sizeBytes > deferredBytesMax) return false;
    const put = txn.success![0]!.requestPut!;
    const key = keyFromBytes(put.key);
    this.#sizeBytes += put.key.length + put.value.length + deferredOverheadBytes;
    this.#puts.set(key, { key, txn, source });
    return true;
  }

  /** Yields the outcome of each put. Call it after all other writes of the copy. */
  async *commit(send: SendTxn): AsyncGenerator<[Source, DeferredOutcome]> {
    for (const first of this.#puts.values()) {
      // Each group waits for the next one. A round adds a put to the stack, merges groups, or removes one.
      const stack = [[first]];
      const stacked = new Set([first]);
      for (let group = stack.at(-1); group !== undefined; group = stack.at(-1)) {
        const outcome = await commitTogether(send, group);
        const owner = outcome instanceof DuplicateError ? this.#putOfOwner(group, outcome) : undefined;
        if (owner === undefined || group.includes(owner)) {
          for (const { key, source } of stack.pop()!) {
            this.#puts.delete(key);
            yield [source, outcome];
          }
        } else if (stacked.has(owner)) {
          stack.push(stack.splice(stack.findLastIndex((one) => one.includes(owner))).flat());
        } else {
          stacked.add(owner);
          stack.push([owner]);
        }
      }
    }
  }

  #putOfOwner(group: readonly DeferredPut<Source>[], { ids }: DuplicateError): DeferredPut<Source> | undefined {
    const { key } = group[0]!;
    const root = rootsOf(key).find((one) => group.some((put) => put.key === `${one}records/${keyOf(ids[1])}`));
    return root === undefined ? undefined : this.#puts.get(`${root}records/${keyOf(ids[0])}`);
  }
}

async function commitTogether(send: SendTxn, puts: readonly DeferredPut<unknown>[]): Promise<DeferredOutcome> {
  const compare = puts.flatMap(({ txn }) => txn.compare ?? []);
  try {
    return (await commitWithEntries(send, { compare, success: puts.flatMap(({ txn }) => txn.success!) })).succeeded;
  } catch (error) {
    if (error instanceof DuplicateError || error instanceof TypeError || isLeaseNotFound(error)) return error as Error;
    const hasTooManyOps = error instanceof KvError && error.code === 'tooManyOps';
    if (puts.length === 1 || !(hasTooManyOps || isTooLarge(error))) throw error;
    const problem = `${puts.length} records exchange unique values, and do not fit in one transaction`;
    return new TypeError(`${problem}; delete one of them, such as ${JSON.stringify(`${keyToBytes(puts[0]!.key)}`)}`);
  }
}

interface Branch extends Required<Pick<Transaction, 'compare'>> {
  readonly ops: readonly RequestOp[];
  readonly rejection?: Error;
}

/** A rejected branch becomes empty, because the comparisons may select the other one. */
async function planBranch(read: ReadKeys, ops: readonly RequestOp[]): Promise<Branch> {
  try {
    const { unchanged, writes } = await planWrites(read, ops.flatMap(writeOf));
    return {
      compare: Array.from(unchanged, ([key, revision]) => compare.modRevision(keyToBytes(key), '=', revision)),
      ops: [...ops, ...writes.map(opOf)],
    };
  } catch (error) {
    if (error instanceof DuplicateError || error instanceof TypeError)
      return { compare: [], ops: [], rejection: error };
    throw error;
  }
}

function readerOf(send: SendTxn): ReadKeys {
  return async (keys) => {
    const { responses } = await send({ success: keys.map((key) => op.get(keyToBytes(key))) }).catch(
      (cause: unknown) => {
        if (!isDenied(cause)) throw cause;
        const root = JSON.stringify(`${keyToBytes(rootsOf(keys[0]!).at(-1)!)}`);
        const advice = `grant readwrite on the prefix ${root}`;
        throw new TypeError(
          `permission denied: cannot check whether this write changes a collection's indexes; ${advice}`,
          { cause },
        );
      },
    );
    return responses.map(({ responseRange }) => responseRange!.kvs[0]);
  };
}

function writeOf({ requestPut: put, requestDeleteRange: range }: RequestOp): KeyWrite[] {
  if (put !== undefined) {
    const { key, value, lease, ignoreValue, ignoreLease } = put;
    return [{ type: 'put', key: keyFromBytes(key), ...(!ignoreValue && { value }), ...(!ignoreLease && { lease }) }];
  }
  if (range === undefined) return [];
  const { key, rangeEnd } = range;
  return [{ type: 'delete', key: keyFromBytes(key), ...(rangeEnd.length > 0 && { end: keyFromBytes(rangeEnd) }) }];
}

function opOf(write: KeyWrite): RequestOp {
  const key = keyToBytes(write.key);
  if (write.type === 'put') return op.put(key, write.value!, { lease: write.lease! });
  return op.delete(key, write.end === undefined ? {} : { end: keyToBytes(write.end) });
}
