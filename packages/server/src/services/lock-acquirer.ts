/**
 * Acquires locks and leaderships for the Lock and Election services, and cleans up after the calls
 * that fail. Calls with the same name and lease share one key, on any member, so a cleanup must
 * never delete a key that another call has returned. docs/internals/locks.md has the argument.
 */
import { compare, op, SessionExpiredError } from '@quorate/client';
import { type Contender, isHeld, oldest, Predecessors, Queue, withdrawTimeoutMs } from '@quorate/client/internal';
import type { KeyValue, RequestOp, ResponseHeader } from '@quorate/proto';

/** A key at the front of its queue. */
export interface Acquired {
  readonly key: Buffer;
  /** The key's create revision. */
  readonly revision: number;
  /** Header of the response that created or found the key. */
  readonly queuedHeader: ResponseHeader;
  /** Header of the response that showed the key at the front. */
  readonly frontHeader: ResponseHeader;
}

/** The state of the queue after a call has created, found or claimed its key. */
interface Entry {
  /** The key as it was before, or undefined if the call created it. */
  readonly found: KeyValue | undefined;
  readonly revision: number;
  readonly isFirst: boolean;
  readonly header: ResponseHeader;
}

/** Limits the total length of the remembered keys. The oldest are forgotten first. */
const returnedBytesMax = 64 * 1024;

export class LockAcquirer {
  /** Keys that were returned. No cleanup deletes them, so returning one again needs no claim. */
  readonly #returned = new Set<string>();
  #returnedBytes = 0;

  /**
   * Resolves when the contender's key is at the front of the queue `name`. A lock has no `value`,
   * and keeps that of an existing key. Rejects if the contender is done first.
   */
  async acquire(contender: Contender, name: Buffer, value?: Buffer): Promise<Acquired> {
    const queue = new Queue(contender, name);
    const { key } = queue;
    let entry = await enqueue(contender, queue, value, []);
    const { found, header: queuedHeader } = entry;
    if (found !== undefined) {
      const isCurrent = value === undefined || value.equals(found.value);
      if (isCurrent && this.#returned.has(idOf(key, entry.revision)))
        return { key, revision: entry.revision, queuedHeader, frontHeader: queuedHeader };
      entry = await enqueue(contender, queue, value, [isCurrent ? claim(key) : replace(found, value)]);
    }
    try {
      const frontHeader = entry.isFirst ? entry.header : await waitAndReclaim(contender, queue, entry);
      contender.done.throwIfAborted();
      this.#remember(idOf(key, entry.revision));
      return { key, revision: entry.revision, queuedHeader: entry.found ? queuedHeader : entry.header, frontHeader };
    } catch (error) {
      // Another call may have returned a key that this one found at the front.
      if (entry.found === undefined || !entry.isFirst) await withdraw(contender, key, entry.header.revision);
      throw error;
    }
  }

  #remember(id: string): void {
    if (this.#returned.has(id)) return;
    this.#returned.add(id);
    this.#returnedBytes += id.length;
    for (const first of this.#returned) {
      if (this.#returnedBytes <= returnedBytesMax) return;
      this.#returned.delete(first);
      this.#returnedBytes -= first.length;
    }
  }
}

/**
 * Creates the key, or else runs `ifFound`. A cancellation does not interrupt the write, because the
 * cleanup needs its result.
 */
async function enqueue(
  { space, lease, done }: Contender,
  { key, prefix }: Queue,
  value: Buffer | undefined,
  ifFound: readonly RequestOp[],
): Promise<Entry> {
  done.throwIfAborted();
  const first = op.get(prefix, oldest);
  const { responses, header } = await space.kv.txn({
    compare: [compare.createRevision(key, '=', 0)],
    success: [op.put(key, value ?? '', { lease }), first],
    failure: [op.get(key), first, ...ifFound],
  });
  const found = responses[0]!.responseRange?.kvs[0];
  const revision = found?.createRevision ?? header.revision;
  return { found, revision, isFirst: responses[1]!.responseRange!.kvs[0]!.createRevision === revision, header };
}

/** Changes only the key's mod revision and version, which disarms the cleanups of earlier claims. */
function claim(key: Buffer): RequestOp {
  return op.put(key, '', { ignoreValue: true, ignoreLease: true });
}

/** Claims the key with a new value, unless a later call has changed the value since it was found. */
function replace({ key, value: foundValue }: KeyValue, value: Buffer): RequestOp {
  return op.txn({
    compare: [compare.value(key, '=', foundValue)],
    success: [op.put(key, value, { ignoreLease: true })],
    failure: [claim(key)],
  });
}

/** Waits until the key is at the front, and claims it again if another call has claimed it since. */
async function waitAndReclaim(contender: Contender, queue: Queue, entry: Entry): Promise<ResponseHeader> {
  const { space, done } = contender;
  const { key, prefix } = queue;
  const position = { key, revision: entry.revision };
  await new Predecessors(contender, prefix, position, done).waitForTurn();
  const { kvs, header } = await space.kv.get(key, { keysOnly: true }, { signal: done });
  if (kvs[0]?.createRevision !== entry.revision) throw new SessionExpiredError();
  if (kvs[0].modRevision === entry.header.revision) return header;
  done.throwIfAborted();
  const reclaimed = await space.kv.txn({ compare: [isHeld(position)], success: [claim(key)] });
  if (!reclaimed.succeeded) throw new SessionExpiredError();
  return reclaimed.header;
}

/** Deletes the key if its last write is still the claim. If that fails, it ends with its lease. */
async function withdraw({ space }: Contender, key: Buffer, claimRevision: number): Promise<void> {
  const txn = { compare: [compare.modRevision(key, '=', claimRevision)], success: [op.delete(key)] };
  // The caller reports the original error instead.
  await space.kv.txn(txn, { timeoutMs: withdrawTimeoutMs }).catch(() => undefined);
}

function idOf(key: Buffer, createRevision: number): string {
  return `${createRevision}/${key.toString('latin1')}`;
}
