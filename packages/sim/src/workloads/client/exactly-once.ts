/**
 * Writes unique values through all faults, and compares each result with the reference history.
 * With the default limits, no write with a request ID may have an unknown outcome. Otherwise it
 * may, but it must still take effect at most once. Buffers are overwritten as soon as a call
 * returns.
 */
import { randomId } from '@quorate/base';
import { type CallOptions, ClosedError, compare, op } from '@quorate/client';
import { type KeyValue, KvError, type ResponseHeader } from '@quorate/proto';
import { memberDefaults } from '@quorate/server';
import { chance, pick } from '../../cluster/random.ts';
import { checkSessions, sendDuplicates, shortSessionTtlMsMax } from '../duplicates.ts';
import { precedesAuthentication } from '../topology/authentication.ts';
import { type Actor, ClientWorkload, isDefinite } from './client-workload.ts';

const keys = ['a', 'b'];
const leaseTtl = 5;

/** One operation of a caller. `value` is written by no other. */
interface Operation {
  readonly actor: Actor;
  readonly value: string;
  readonly call: CallOptions;
}

export class ExactlyOnce extends ClientWorkload {
  protected override readonly hasCallFaults = false;
  /** Whether every write without a timeout must learn its outcome. */
  #knowsOutcomes = false;
  /** Values whose caller was told that they were not written. */
  readonly #unwritten = new Set<string>();
  readonly #unknownOutcome = this.sometimes('a write has an unknown outcome', 10);
  readonly #slowWrite = this.sometimes('a write succeeds after more than a second', 10);
  #disconnectsLeft = 2;

  start(): void {
    const { cluster } = this.context;
    const { sessionBytesMax, sessionTtlMs } = cluster.config;
    const hasDefaults =
      sessionBytesMax === memberDefaults.sessionBytesMax && sessionTtlMs === memberDefaults.sessionTtlMs;
    this.#knowsOutcomes = hasDefaults && this.topology.usesRequestIds;
    cluster.truth.expectUniqueValues(this.history.prefix);
    this.spawn('once', 2, (actor) => {
      if (!hasDefaults && this.calm === undefined) this.history.onChange(({ value }) => this.#disconnect(actor, value));
      for (let i = this.random.below(3); i < 3; i++) this.repeat(actor, 'a write', () => this.#writeSome(actor), 800);
    });
    // These sessions evict those of the clients.
    if (!hasDefaults) cluster.spawn(sendDuplicates(this.context, () => this.phase === 'faults'));
  }

  check(): string[] {
    const { cluster } = this.context;
    return [...this.#unwritten]
      .filter((value) => cluster.truth.revisionOf(value) !== undefined)
      .map((value) => `${value} was written although its caller was told that it was not`)
      .concat(checkSessions(cluster));
  }

  async #writeSome(actor: Actor): Promise<boolean> {
    return this.concurrently(pick(this.random, [1, 1, 1, 4]), () => this.#write(actor));
  }

  async #write(actor: Actor): Promise<boolean> {
    const isUnbounded = chance(this.random, this.#knowsOutcomes ? 80 : 30);
    const call = isUnbounded ? { timeoutMs: Number.POSITIVE_INFINITY } : this.limits(actor);
    const operation = { actor, value: `once ${this.newId(actor)}`, call };
    const kinds = [this.#put, this.#put, this.#putIfAbsent, this.#putIfAbsent, this.#delete, this.#lease];
    const startedMs = this.nowMs;
    try {
      await pick(this.random, kinds).call(this, operation);
      this.#slowWrite(this.nowMs - startedMs > 1_000);
      return true;
    } catch (error) {
      this.tolerate(error);
      if (!actor.process.alive) return false;
      if (isDefinite(error)) this.#unwritten.add(operation.value);
      else this.#unknownOutcome();
      const isExcused = error instanceof ClosedError ? actor.isClosing() : codeOf(error) === 'leaseNotFound';
      // A session belongs to its user, so enabling authentication ends the anonymous ones.
      const processStartedMs = this.nowMs - actor.clock.nowMs();
      const mayHaveLostSession = precedesAuthentication(this.context.cluster, processStartedMs);
      const mayBeUnknown = !isDefinite(error) && mayHaveLostSession;
      const mustSucceed = isUnbounded && this.#knowsOutcomes && !isExcused && !mayBeUnknown;
      this.expect(!mustSucceed, () => `the write of ${operation.value} has no timeout, but failed: ${error}`);
      return false;
    }
  }

  /** Sometimes disconnects the writer of a value before its response arrives, for longer than a short session TTL. */
  #disconnect(actor: Actor, value: string | undefined): void {
    const isWriter = actor.app.isTarget && actor.process.alive && value?.startsWith(`once ${actor.id}.`) === true;
    const ttlMs = Math.min(this.context.cluster.config.sessionTtlMs, shortSessionTtlMsMax);
    if (isWriter && this.phase === 'faults' && chance(this.random, 40) && this.#disconnectsLeft-- > 0)
      this.strike(actor, 'is disconnected', 2 * ttlMs + 500);
  }

  async #put({ actor, value, call }: Operation): Promise<void> {
    const key = pick(this.random, keys);
    const prevKv = chance(this.random, 50);
    const response = await overwriting(key, value, (k, v) => actor.space.kv.put(k, v, { prevKv }, call));
    this.#expectWritten(value, response.header);
    if (prevKv) this.#expectRead(key, response.header.revision - 1, response.prevKv);
  }

  async #putIfAbsent({ actor, value, call }: Operation): Promise<void> {
    const key = pick(this.random, keys);
    const { header, succeeded, responses } = await overwriting(key, value, (k, v) =>
      actor.space.kv.txn(
        { compare: [compare.version(k, '=', 0)], success: [op.put(k, v), op.get(k)], failure: [op.get(k)] },
        call,
      ),
    );
    if (succeeded) this.#expectWritten(value, header);
    else this.#unwritten.add(value);
    this.#expectRead(key, header.revision, responses.at(-1)?.responseRange?.kvs[0]);
  }

  /** A delete over a range is applied in steps. */
  async #delete({ actor, call }: Operation): Promise<void> {
    const { prefix } = this.history;
    const { header, deleted, prevKvs } = await actor.db.kv.delete(prefix, { prefix: true, prevKv: true }, call);
    const before = this.context.cluster.truth.under(prefix, deleted === 0 ? header.revision : header.revision - 1);
    const returned = prevKvs.map(({ key, value }) => [String(key), String(value)]);
    this.#expectEqual(`the keys deleted at revision ${header.revision}`, [deleted, returned], [before.length, before]);
  }

  /** A second grant would fail with leaseExist, and a second revocation with leaseNotFound. */
  async #lease({ actor: { db }, call }: Operation): Promise<void> {
    const id = BigInt.asUintN(63, randomId(this.random));
    const startedMs = this.nowMs;
    try {
      this.#expectEqual('the granted lease', String((await db.lease.grant(leaseTtl, { id }, call)).id), String(id));
      await db.lease.revoke(id, call);
    } catch (error) {
      const code = codeOf(error);
      const mayHaveExpired = this.nowMs - startedMs > 500 * leaseTtl;
      const isRepeated = code === 'leaseExist' || (code === 'leaseNotFound' && !mayHaveExpired);
      this.expect(!isRepeated, () => `a retry for lease ${id} failed with ${code}`);
      throw error;
    }
  }

  #expectWritten(value: string, { revision }: ResponseHeader): void {
    this.#expectEqual(`the revision of ${value}`, revision, this.context.cluster.truth.revisionOf(value));
  }

  #expectRead(key: string, revision: number, kv: KeyValue | undefined): void {
    const actual = kv && { value: String(kv.value), modRevision: kv.modRevision };
    const expected = this.context.cluster.truth.at(this.history.prefix + key, revision);
    this.#expectEqual(`${key} at revision ${revision}`, actual, expected);
  }

  #expectEqual(what: string, actual: unknown, expected: unknown): void {
    const [got, wanted] = [actual, expected].map((value) => JSON.stringify(value));
    this.expect(got === wanted, () => `a client got ${got} for ${what}, instead of ${wanted}`);
  }
}

function codeOf(error: unknown): string | undefined {
  return error instanceof KvError ? error.code : undefined;
}

/** Passes a key and a value to `call` as buffers, and overwrites them as soon as it returns. */
function overwriting<Result>(key: string, value: string, call: (key: Buffer, value: Buffer) => Result): Result {
  const buffers = [Buffer.from(key), Buffer.from(value)] as const;
  const result = call(...buffers);
  for (const buffer of buffers) buffer.fill('x');
  return result;
}
