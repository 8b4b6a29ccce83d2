/**
 * Single calls with every retry mode and limit. A write is applied at most once unless it asks for
 * `retry: 'always'`, its result tells the truth, reads are linearizable, calls keep their
 * deadlines, and a key with a TTL never expires early.
 */
import { sleep } from '@quorate/base';
import { type CallOptions, compare, op, RpcError, StatusCode } from '@quorate/client';
import { reachMaxMs } from '@quorate/client/internal';
import type { RequestOp, TxnRequest } from '@quorate/proto';
import { chance, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload, isDefinite, promptMs } from './client-workload.ts';
import type { KeyChange } from './key-history.ts';

interface Write {
  readonly options: CallOptions;
  readonly startedMs: number;
  readonly ttl: number | undefined;
  readonly revisions: number[];
  /** What the client reported, if that rules out any effect. */
  denial?: string;
}

/** The time that a timeout may spend on its diagnosis, with a margin for timers. */
const diagnosisMs = 300;

export class Calls extends ClientWorkload {
  protected override readonly hasCallFaults = false;
  /** Writes by their unique values. */
  readonly #writes = new Map<string, Write>();
  /** When each lease was first used, which is after it was granted. */
  readonly #leasesSeenMs = new Map<bigint, number>();
  readonly #unknownOutcome = this.sometimes('a write has an unknown outcome', 20);
  #acknowledged = 0;

  start(): void {
    this.history.onChange((change) => this.#applied(change));
    const longTtl = chance(this.random, 30) ? 20 : undefined;
    this.spawn('caller', 2, (actor) => {
      for (let i = 0; i < 2; i++) this.repeat(actor, 'a write', () => this.#write(actor));
      this.repeat(actor, 'a write with a TTL', () => this.#writeWithTtl(actor, longTtl ?? 2), longTtl ? 400 : 1_500);
      this.repeat(actor, 'a read', () => (this.#hasFaultyEndpoint ? this.#keepReading(actor) : this.#read(actor)));
    });
  }

  get #hasFaultyEndpoint(): boolean {
    return this.phase === 'healed' && this.topology.isRemote && !this.topology.isHealthy;
  }

  #write(actor: Actor): Promise<void> {
    const { kv, text } = actor.space;
    const key = `key/${this.random.below(3)}`;
    return this.#track(actor, undefined, async (value, call) => {
      if (this.phase === 'faults' && this.calm === undefined && chance(this.random, 15)) this.resetAtRequest(actor, 1);
      const kind = pick(this.random, ['put', 'txn', 'txn', 'save'] as const);
      if (kind === 'put') return (await kv.put(key, value, {}, call)).header.revision;
      if (kind === 'txn') return (await kv.txn(this.#drawTxn(key, op.put(key, value)), call)).header.revision;
      return text.save(key, value, { ...call, ifRevision: this.history.live.get(key)?.revision ?? 0 });
    });
  }

  /** Draws a transaction that always runs `write`, in either branch and at any depth. */
  #drawTxn(key: string, write: RequestOp): Partial<TxnRequest> {
    const { random } = this;
    const inner = chance(random, 35) ? op.txn(this.#drawTxn(key, write)) : write;
    const taken = chance(random, 50) ? [op.get(key), inner] : [inner];
    const skipped = chance(random, 50) ? [op.get(key)] : [];
    return chance(random, 50)
      ? { success: taken, failure: skipped }
      : { compare: [compare.version(key, '<', 0)], success: skipped, failure: taken };
  }

  #writeWithTtl(actor: Actor, ttl: number): Promise<void> {
    const { text, lease } = actor.space;
    const startedMs = this.nowMs;
    return this.#track(actor, ttl, async (value, call) => {
      const key = `ttl/${value}`;
      const revision = await text.save(key, value, { ...call, ttl, ...(chance(this.random, 50) && { ifRevision: 0 }) });
      const id = this.history.live.get(key)?.lease;
      if (id === undefined) return revision;
      this.expect(id !== 0n, () => `${key} has no lease`);
      // A long TTL outlasts the simulation, so check when its lease is due.
      if (ttl > 2) {
        const check = ({ grantedTTL: grantedTtl }: { readonly grantedTTL: number }): void => {
          const isEarly = grantedTtl > 0 && this.#leasesSeenMs.get(id)! + grantedTtl * 1_000 < startedMs + ttl * 1_000;
          this.expect(!isEarly, () => `the lease of ${key} ends before its TTL`);
        };
        lease.timeToLive(id).then(check, () => {});
      }
      return revision;
    });
  }

  /** Runs `send`, which returns the revision of its write or undefined for a failed condition. */
  async #track(
    actor: Actor,
    ttl: number | undefined,
    send: (value: string, call: CallOptions) => Promise<number | undefined>,
  ): Promise<void> {
    const value = this.newId(actor);
    const options = this.#callOptions(actor);
    const write: Write = { options, startedMs: this.nowMs, ttl, revisions: [] };
    this.#writes.set(value, write);
    try {
      const revision = await this.promptly(promptMs, 'a write', send(value, options));
      if (revision === undefined && options.retry !== 'always') write.denial = 'a failed condition';
      if (revision === undefined) return;
      this.expect(write.revisions.includes(revision), () => `${value} was not written at revision ${revision}`);
      this.#acknowledged = Math.max(this.#acknowledged, revision);
    } catch (error) {
      this.log(actor, `fails to write ${value} (retry: ${options.retry}): ${error}`);
      // After a retry, a rejection describes only the last attempt.
      if (isDefinite(error) && (options.retry !== 'always' || error instanceof RpcError)) write.denial = String(error);
      const isUnsent = options.retry !== 'never' && error instanceof RpcError && !error.sent;
      if (options.retry === 'always' || isUnsent) this.#checkRetried(error, options, write.startedMs);
      this.#unknownOutcome(!isDefinite(error));
      throw error;
    } finally {
      this.#checkWrite(value, write);
      if (ttl === undefined) this.#checkDeadline(actor, options, write.startedMs);
    }
  }

  /** Fails if the client keeps returning to a faulty member. A single read could miss that member by chance. */
  async #keepReading(actor: Actor): Promise<void> {
    for (let i = 0; i < 15 && this.#hasFaultyEndpoint; i++) {
      await this.#read(actor, { timeoutMs: 4_000 });
      await sleep(actor.clock, 500);
    }
  }

  async #read(actor: Actor, given?: CallOptions): Promise<void> {
    const key = `key/${this.random.below(3)}`;
    const options = given ?? this.#callOptions(actor);
    const [startedMs, floor] = [this.nowMs, this.#acknowledged];
    try {
      const value = await this.promptly(promptMs, 'a read', actor.space.text.get(key, options));
      const isCurrent = this.history.valuesSince(key, floor).includes(value);
      this.expect(isCurrent, () => `${actor.id} read ${value} from ${key} after revision ${floor} was acknowledged`);
    } catch (error) {
      if (options.retry !== 'never') this.#checkRetried(error, options, startedMs);
      throw error;
    } finally {
      this.#checkDeadline(actor, options, startedMs);
    }
  }

  #callOptions(actor: Actor): CallOptions {
    // A handover may fail a call that is not retried, or that requires a leader.
    if (this.calm !== undefined) return this.limits(actor);
    const retry = pick(this.random, ['safe', 'safe', 'safe', 'always', 'never'] as const);
    return { ...this.limits(actor), retry, requireLeader: chance(this.random, 20) };
  }

  #applied({ key, value, revision, lease, previous }: KeyChange): void {
    const write = this.#writes.get(value ?? previous!.value!)!;
    if (value === undefined) {
      const livedMs = this.nowMs - write.startedMs;
      const isEarly = this.keepsTtls && livedMs < write.ttl! * 1_000;
      this.expect(!isEarly, () => `${key} expired after ${Math.round(livedMs)} ms, with a TTL of ${write.ttl} s`);
      return;
    }
    if (!this.#leasesSeenMs.has(lease)) this.#leasesSeenMs.set(lease, this.nowMs);
    write.revisions.push(revision);
    this.#checkWrite(value, write);
  }

  #checkWrite(value: string, { options, revisions, denial }: Write): void {
    const isRepeated = revisions.length > 1 && options.retry !== 'always';
    this.expect(!isRepeated, () => `${value} was written twice, at revisions ${revisions.join(' and ')}`);
    this.expect(denial === undefined || revisions.length === 0, () => `${value} was written despite ${denial}`);
  }

  /** A call is retried until its timeout, or else for as long as it waits for an endpoint. */
  #checkRetried(error: unknown, { timeoutMs = reachMaxMs }: CallOptions, startedMs: number): void {
    const isRetryable = error instanceof RpcError && error.status === StatusCode.UNAVAILABLE;
    const hasPersisted = this.nowMs - startedMs > 0.5 * timeoutMs;
    this.expect(!isRetryable || hasPersisted, () => `a call was not retried after ${error}`);
  }

  #checkDeadline(actor: Actor, { timeoutMs }: CallOptions, startedMs: number): void {
    const tookMs = Math.round(this.nowMs - startedMs);
    const isLate = timeoutMs !== undefined && tookMs > timeoutMs + diagnosisMs && this.hasRunSince(actor, startedMs);
    this.expect(!isLate, () => `a call of ${actor.id} took ${tookMs} ms, with a timeout of ${timeoutMs} ms`);
  }
}
