/** Commits the writes of kvctl and of a restore together with their plans, which keep the indexes of collections right. */
import { keyFromBytes, keyToBytes } from '@quorate/base';
import { compare, op, type RequestOp, type Transaction, type TxnResponse } from '@quorate/client';
import { endOfPrefix } from '@quorate/client/internal';
import { newId } from './catalog.ts';
import { DuplicateError } from './errors.ts';
import type { Index } from './format.ts';
import { isSchema, type KeyWrite, planWrites, type ReadKeys, rootsAffectedBy, rootsOf, schemaOf } from './tool-plan.ts';

export { DuplicateError };

export type TxnOutcome = Pick<TxnResponse, 'succeeded' | 'responses'>;
export type SendTxn<Outcome extends TxnOutcome = TxnOutcome> = (txn: Transaction) => Promise<Outcome>;

/** Each conflict means that another client has written one of the same records, or the schema. */
const attemptsMax = 100;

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

/** Returns true if the key would be the schema of a collection. */
export function isSchemaKey(key: string): boolean {
  return key.endsWith('/schema') && key === `${rootsOf(key).at(-1)}schema`;
}

/**
 * Copies collections from a dump or a backup. The caller skips their derived keys, and writes their records with
 * {@link commitWithEntries}, so the indexes are right wherever it stops.
 */
export class CollectionCopy {
  readonly #send: SendTxn;
  /** The schemas of the source, by root. */
  readonly #schemas = new Map<string, Uint8Array>();
  readonly #isStored = new Map<string, Promise<boolean>>();

  constructor(send: SendTxn) {
    this.#send = send;
  }

  /** Notes a key of the source for which {@link isSchemaKey} holds. Call it for all of them before the other methods. */
  note(key: string, value: Uint8Array): void {
    if (isSchema(value)) this.#schemas.set(rootsOf(key).at(-1)!, Uint8Array.from(value));
  }

  /** Returns true for the schema and the index keys of a collection of the source or of the store. */
  async isDerived(key: string): Promise<boolean> {
    for (const root of rootsOf(key)) {
      if (key !== `${root}schema` && !key.startsWith(`${root}index/`)) continue;
      if (this.#schemas.has(root) || (await this.#hasStoredSchema(root))) return true;
    }
    return false;
  }

  /** Gives the source's ready indexes to each collection that has no schema. They need a build only if it has records. */
  async createSchemas(): Promise<void> {
    for (const [root, value] of this.#schemas) {
      const schema = schemaOf(root, value);
      const [key, records] = [keyToBytes(`${root}schema`), keyToBytes(`${root}records/`)];
      // An id never becomes live again, because a process may be deleting its keys.
      const ready = schema.indexes.filter(({ state }) => state === 'ready').map((index) => ({ ...index, id: newId() }));
      const put = (state: Index['state']): RequestOp[] => [
        op.put(key, JSON.stringify({ ...schema, indexes: ready.map((index) => ({ ...index, state })) })),
      ];
      const hasNoRecords = { ...compare.version(records, '=', 0), rangeEnd: endOfPrefix(records) };
      await this.#send({
        compare: [compare.version(key, '=', 0)],
        success: [op.txn({ compare: [hasNoRecords], success: put('ready'), failure: put('building') })],
      });
    }
  }

  #hasStoredSchema(root: string): Promise<boolean> {
    const isStored =
      this.#isStored.get(root) ?? readerOf(this.#send)([`${root}schema`]).then(([stored]) => isSchema(stored?.value));
    this.#isStored.set(root, isStored);
    return isStored;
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
    const { responses } = await send({ success: keys.map((key) => op.get(keyToBytes(key))) });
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
