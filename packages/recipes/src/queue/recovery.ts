/** Requeues jobs that no worker is processing, and deletes expired results and receipts. */
import { unlessAborted } from '@quorate/base';
import { type Compare, compare, type KeyValue, op } from '@quorate/client';
import { isNoSpace, pause } from '@quorate/client/internal';
import type { Executor } from './executor.ts';
import type { Claim } from './job-store.ts';
import { findUntracked, type JobEntry, scan, scanEntries } from './scans.ts';
import { invalidRecordMessage } from './stored-job.ts';
import { Wakeup } from './wakeup.ts';
import type { WorkerRegistry } from './worker-registry.ts';
import { probeTimeoutMs, type WorkerContext, type WorkerSession } from './worker-session.ts';

/** Workers start recovery in turn, so that the first one usually does all the work. */
const staggerMs = 100;
const staggerStepsMax = 10;
const sweepIntervalMs = 60_000;
/** Time for a live worker to notice free space and protect its untracked claims, or abort them. */
const untrackedGraceMs = probeTimeoutMs + 5_000;

export class Recovery<Data> {
  readonly #context: WorkerContext<Data>;
  readonly #session: WorkerSession<Data>;
  readonly #registry: WorkerRegistry<Data>;
  readonly #executor: Executor<Data>;
  readonly #departures: Wakeup;
  /** Initially true, because workers may have died before this one started. */
  #hasDepartures = true;

  constructor(
    context: WorkerContext<Data>,
    session: WorkerSession<Data>,
    registry: WorkerRegistry<Data>,
    executor: Executor<Data>,
  ) {
    this.#context = context;
    this.#session = session;
    this.#registry = registry;
    this.#executor = executor;
    this.#departures = new Wakeup(context.db.clock);
  }

  /** Starts loops that run until the signal is aborted or a request fails. */
  start(signal: AbortSignal): Promise<void>[] {
    return [this.#recoverAfterDepartures(signal), this.#sweepPeriodically(signal)];
  }

  noteDeparture(): void {
    this.#hasDepartures = true;
    this.#departures.notify();
  }

  async #recoverAfterDepartures(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (!this.#hasDepartures) {
        await this.#departures.wait(signal);
        continue;
      }
      await pause(this.#context.db.clock, Math.min(this.#registry.position.index, staggerStepsMax) * staggerMs, signal);
      this.#hasDepartures = false;
      await this.#whenSpaceAllows(() => this.#recoverActive(signal), signal);
    }
  }

  async #sweepPeriodically(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await unlessAborted(this.#deleteExpired(signal), signal);
      if (await this.#session.waitForSpace(signal, sweepIntervalMs)) {
        await this.#whenSpaceAllows(() => this.#releaseUnnoticed(signal), signal);
        await this.#whenSpaceAllows(() => this.#recoverUntracked(signal), signal);
        await pause(this.#context.db.clock, sweepIntervalMs, signal);
      }
    }
  }

  async #whenSpaceAllows(task: () => Promise<void>, signal: AbortSignal): Promise<void> {
    while ((await this.#session.waitForSpace(signal)) && !signal.aborted) {
      try {
        return await unlessAborted(task(), signal);
      } catch (error) {
        if (!isNoSpace(error)) throw error;
        this.#session.markFull(error);
      }
    }
  }

  /** A worker's death counts as a failed attempt, because the job may have caused it. */
  async #recoverActive(signal: AbortSignal): Promise<void> {
    const { db, keys, store } = this.#context;
    for await (const entries of scanEntries(db, keys, 'active', { signal })) {
      for (const { id, key } of entries) {
        const { worker } = keys.parseActive(key);
        if (this.#registry.has(worker)) continue;
        const [active, record] = await this.#read([key, keys.job(id)], signal);
        if (active === undefined) continue;
        if (record === undefined) await store.deleteKey(active);
        else
          await this.#fail(store.trackedClaim(active, record), `worker ${worker} died`, [
            isAbsent(keys.worker(worker)),
          ]);
      }
    }
  }

  /**
   * Requeues this worker's claims that committed without its knowledge, for example because the
   * response was lost and the store was full when the request was resent.
   */
  async #releaseUnnoticed(signal: AbortSignal): Promise<void> {
    const { db, keys, store } = this.#context;
    for await (const kvs of scan(db, { prefix: keys.active(this.#session.name!, '') }, { signal })) {
      for (const active of kvs) {
        const { id } = keys.parseActive(active.key.toString());
        if (this.#session.isWorkingOn(id)) continue;
        const [record] = await this.#read([keys.job(id)], signal);
        if (record === undefined) await store.deleteKey(active);
        else await this.#requeue(store.trackedClaim(active, record), []);
      }
    }
  }

  /** Does not count an attempt, because it is unknown whether the job ran. */
  async #recoverUntracked(signal: AbortSignal): Promise<void> {
    const { db, keys } = this.#context;
    const untracked = await findUntracked(db, keys, { signal });
    if (untracked.length === 0) return;
    await pause(db.clock, untrackedGraceMs, signal);
    for (const entry of untracked) await this.#requeueUnlessHeld(entry, signal);
  }

  async #requeueUnlessHeld({ id, key, modRevision }: JobEntry, signal: AbortSignal): Promise<void> {
    const { keys, store } = this.#context;
    const [record, held] = await this.#read([key, keys.held(id)], signal);
    if (record?.modRevision !== modRevision || held !== undefined) return;
    const claim = store.untrackedClaim(record, modRevision);
    await this.#requeue(claim, [isAbsent(claim.key)]);
  }

  async #requeue(claim: Claim<Data>, conditions: readonly Compare[]): Promise<void> {
    if (claim.isValid) await this.#context.store.release(claim, undefined, conditions);
    else await this.#fail(claim, invalidRecordMessage, conditions);
  }

  async #fail(claim: Claim<Data>, message: string, conditions: readonly Compare[]): Promise<void> {
    const { db, store } = this.#context;
    const result = await store.fail(claim, { error: { message, atMs: db.clock.wallMs() }, conditions });
    if (result !== 'stale') this.#executor.reportRecovered(claim, new Error(message), result === 'dead');
  }

  async #deleteExpired(signal: AbortSignal): Promise<void> {
    const { db, keys, store } = this.#context;
    const range = { prefix: keys.list('expiry'), end: keys.expiry(db.clock.wallMs(), '') };
    for await (const kvs of scan(db, range, { signal })) await Promise.all(kvs.map((kv) => store.expire(kv)));
  }

  async #read(keys: readonly string[], signal: AbortSignal): Promise<(KeyValue | undefined)[]> {
    const { responses } = await this.#context.db.kv.txn({ success: keys.map((key) => op.get(key)) }, { signal });
    return responses.map(({ responseRange }) => responseRange!.kvs[0]);
  }
}

function isAbsent(key: string): Compare {
  return compare.version(key, '=', 0);
}
