/**
 * A cron schedule in several processes. Each scheduled time completes at most once, never early, in
 * order and without overlap, also while a deployment changes the expression. With `missed: 'all'`,
 * none is left out. A request adds at most one run. A schedule is removed only while no process uses
 * it, and no delayed write brings it back.
 */
import { sleep } from '@quorate/base';
import { op } from '@quorate/client';
import { type Run, type RunOutcome, removeSchedule, type Schedule, schedule } from '@quorate/recipes/scheduler';
import { chance, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload, promptMs } from './client-workload.ts';
import type { KeyChange } from './key-history.ts';

/** The stored record of the last run, or of a new expression. */
interface LastRun {
  readonly dueMs: number;
  readonly cron: string;
  readonly job?: string;
  readonly requestedMs?: number;
}

const prefix = 'queue/schedule:tick/';
const outcomeKey = `${prefix}last-outcome`;
const recordKey = `${prefix}last-run`;
/** Enough idle schedules that the one under test uses the shared watch. */
const idleNames = ['a', 'b', 'c'];
const periodChoicesMs = [[1_000], [1_000], [2_000], [3_000], [1_000, 2_000], [2_000, 1_000], [3_000, 1_000]];
const manyAttempts = 100;
const longRunMsMax = 2_500;

export class Schedules extends ClientWorkload {
  readonly #deployMs = this.random.below(Math.ceil(this.context.faultsMs / 2));
  /** When the first process with each expression started, on the wall clock. */
  readonly #startedMs = new Map<string, number>();
  readonly #attempts = pick(this.random, [1, 2, manyAttempts, manyAttempts]);
  readonly #longRunPercent = pick(this.random, this.context.load.pace < 0.1 ? [5, 25] : [25, 70]);
  readonly #running = new Map<Run, Actor>();
  /** The processes that have not closed their schedule for good. */
  readonly #open = new Set<Actor>();
  /** The schedules that are not closing. */
  readonly #schedules = new Set<{ readonly actor: Actor }>();
  readonly #retried = this.sometimes('a run is retried', 10);
  readonly #changed = this.sometimes('the expression changes during a run', 3);
  readonly #requested = this.sometimes('a run is requested', 10);
  readonly #removed = this.sometimes('the schedule is removed and declared again', 2);
  readonly #controlPercent = pick(this.random, [0, 30, 70]);
  readonly #hasIdleSchedules = chance(this.random, 40);
  readonly #missed = pick(this.random, ['once', 'all', 'skip'] as const);
  /** The period of the first expression, and of the one that a deployment introduces, if any. */
  readonly #periodsMs = pick(this.random, periodChoicesMs);
  /** The revision of each enqueue, and the time of its request unless it was scheduled. */
  readonly #enqueues: { readonly revision: number; readonly requestedMs: number | undefined }[] = [];
  /** The number of calls of `runNow` that may have added a run, and that have. */
  readonly #requests = { possible: 0, confirmed: 0 };
  /** The times of the requested runs that have completed. */
  readonly #completedRequests = new Set<number>();
  /** True from a removal until a scheduled run completes. */
  #wasRemoved = false;
  #runCount = 0;
  /** When the record of the last run was written, on the wall clock. */
  #recordedMs = 0;

  start(): void {
    this.history.onRevision((changes) => {
      this.#checkRemoval(changes);
      for (const { key, value, previous } of changes) {
        if (value === undefined) continue;
        if (key === 'requested') this.#completedRequests.add(Number(value));
        if (key === 'completed' && previous !== undefined) this.#checkOrder(Number(previous.value), Number(value));
        if (key === 'completed') this.#wasRemoved = false;
        if (key === outcomeKey) this.#checkOutcome(JSON.parse(value), previous && JSON.parse(previous.value!));
        if (key === recordKey) this.#checkRecord(JSON.parse(value), previous && JSON.parse(previous.value!));
      }
      const count = this.history.under(`${prefix}job/`).length;
      this.expect(count <= 1, () => 'a run was added before the previous one had finished');
    });
    this.spawn('cron', 1 + this.random.below(3), (actor) => this.#participate(actor));
  }

  protected override missing(): string | undefined {
    const open = [...this.#open].find(({ process: simProcess }) => simProcess.alive);
    if (this.phase === 'stopped') return open && `the schedule of ${open.id} to close`;
    const hasRun = (this.history.live.get('completed')?.revision ?? 0) > this.healedRevision;
    if (!hasRun) return 'a scheduled run';
    const declaredCount = [...this.#schedules].filter(({ actor }) => actor.process.alive).length;
    const isLeaked = this.history.under(`${prefix}process/`).length > declaredCount;
    return isLeaked ? 'the registration of a closed schedule to expire' : undefined;
  }

  async #participate(actor: Actor): Promise<void> {
    const listeners = { onProblem: this.onProblem, onFailed() {} };
    const options = { missed: this.#missed, ttl: 2, attempts: this.#attempts, backoffMs: 5, ...listeners };
    const isStopped = (): boolean => this.phase === 'stopped';
    this.#open.add(actor);
    const idle = (this.#hasIdleSchedules ? idleNames : []).map((name) =>
      schedule(actor.space, name, { ...options, cron: '0 12 15 6 *' }, () => {}),
    );
    while (!isStopped()) {
      const cron = cronOf(this.nowMs < this.#deployMs ? this.#periodsMs[0]! : pick(this.random, this.#periodsMs));
      if (!this.#startedMs.has(cron)) this.#startedMs.set(cron, this.wallMs);
      const running = schedule(actor.space, 'tick', { ...options, cron }, (run) => this.#run(actor, run));
      const open = { actor };
      this.#schedules.add(open);
      const staysPercent = this.#periodsMs.length === 1 ? 90 : 50;
      do {
        await this.think(actor, 8_000, isStopped);
        if (this.#usesControl()) this.runIn(actor, () => this.#request(actor, running));
        if (this.#usesControl()) this.runIn(actor, () => this.#remove(actor));
      } while (this.phase === 'healed' || (this.phase === 'faults' && chance(this.random, staysPercent)));
      this.#schedules.delete(open);
      await this.attempt(running.close(this.limits(actor)));
      if (this.#usesControl()) await this.#remove(actor);
    }
    await Promise.all(idle.map((one) => one.close()));
    this.#open.delete(actor);
  }

  #usesControl(): boolean {
    return this.phase === 'faults' && chance(this.random, this.#controlPercent);
  }

  async #request(actor: Actor, running: Schedule): Promise<void> {
    this.#requests.possible++;
    const isAdded = await running.runNow(this.limits(actor)).catch((error: unknown) => {
      // The schedule may close during the call.
      if (!(error instanceof Error && error.message.endsWith('is closed'))) this.tolerate(error);
    });
    if (isAdded === true) this.#requests.confirmed++;
    if (isAdded === false) this.#requests.possible--;
    this.#checkRequests();
  }

  async #remove(actor: Actor): Promise<void> {
    await this.attempt(removeSchedule(actor.space, 'tick', this.limits(actor)));
  }

  async #run(actor: Actor, run: Run): Promise<void> {
    const dueMs = run.dueAt.getTime();
    this.log(actor, `runs the schedule for ${run.dueAt.toISOString()}, attempt ${run.attempt}`);
    const requestedMs = this.#enqueues.findLast(({ revision }) => revision < run.token)?.requestedMs;
    const isScheduled = this.#periodsMs.some((periodMs) => dueMs % periodMs === 0) && dueMs <= actor.clock.wallMs();
    const isDue = requestedMs === undefined ? isScheduled : dueMs === requestedMs;
    this.expect(isDue, () => `${actor.id} runs the schedule for ${run.dueAt.toISOString()}, which is not due`);
    const others = [...this.#running];
    this.#running.set(run, actor);
    for (const [other, { id }] of others) {
      this.expectSoonNot(() => this.#isOwner(other) && this.#isOwner(run), `runs of ${id} and ${actor.id} overlap`);
    }
    this.#runCount++;
    this.#retried(run.attempt > 1);
    await this.stayInSection(actor, 100);
    if (this.phase === 'faults' && chance(this.random, this.#longRunPercent))
      await sleep(actor.clock, this.random.below(longRunMsMax));
    this.#running.delete(run);
    const isFlaky = this.phase === 'faults' && this.#attempts < manyAttempts;
    if ((isFlaky && actor.isBroken) || chance(this.random, isFlaky ? 40 : 10)) throw new Error('the run failed');
    const success = [op.put(requestedMs === undefined ? 'completed' : 'requested', String(dueMs)), ...run.finishOps()];
    await actor.space.kv.txn({ compare: [run.isOwner()], success }, { retry: 'always' });
  }

  #isOwner(run: Run): boolean {
    const actor = this.#running.get(run);
    return actor !== undefined && !run.signal.aborted && this.hasRunSince(actor, this.nowMs);
  }

  #checkOutcome({ status, dueMs, token }: RunOutcome, previous: RunOutcome | undefined): void {
    const isDone = this.#completedRequests.has(dueMs) || dueMs <= Number(this.history.live.get('completed')?.value);
    this.expect(status !== 'completed' || isDone, () => `the run for ${dueMs} is recorded as completed, but is not`);
    this.expect(token >= (previous?.token ?? 0), () => `the outcome for ${dueMs} replaced a later one`);
  }

  #checkRemoval(changes: readonly KeyChange[]): void {
    if (this.history.live.has(recordKey)) return;
    const own = changes.filter(({ key }) => key.startsWith(prefix));
    const isOfProcess = ({ key }: KeyChange): boolean => /^(process|worker)\//.test(key.slice(prefix.length));
    if (own.some(({ key }) => key === recordKey)) {
      this.#wasRemoved = true;
      this.expect(!own.some(isOfProcess), () => 'the schedule was removed while a process used it');
      this.expect(this.history.under(prefix).length === 0, () => 'the removal left keys');
    }
    const revived = own.find(({ value, lease }) => value !== undefined && lease === 0n);
    this.expect(revived === undefined, () => `${revived!.key} was written after the removal`);
  }

  #checkRequests(): void {
    const { possible, confirmed } = this.#requests;
    const count = this.#enqueues.filter(({ requestedMs }) => requestedMs !== undefined).length;
    const isRight = confirmed <= count && count <= possible;
    this.expect(isRight, () => `${confirmed} to ${possible} requests added ${count} runs`);
  }

  #checkRecord({ dueMs, cron, job, requestedMs }: LastRun, previous: LastRun | undefined): void {
    const plannedAfterMs = this.#recordedMs;
    this.#recordedMs = this.wallMs;
    if (previous === undefined) {
      this.#removed(this.#wasRemoved);
      const isDeclared = this.history.under(`${prefix}process/`).length > 0;
      this.expect(isDeclared, () => 'the schedule was created while no process declared it');
      return;
    }
    const isRun = job !== undefined && job !== previous.job;
    if (isRun) this.#enqueues.push({ revision: this.history.live.get(recordKey)!.revision, requestedMs });
    this.#requested(requestedMs !== undefined);
    if (requestedMs !== undefined) {
      this.expect(dueMs === previous.dueMs, () => 'a requested run changed the scheduled time');
      this.#checkRequests();
      return;
    }
    this.#changed(!isRun && this.history.under(`${prefix}job/`).length > 0);
    const isBack = isRun ? dueMs <= previous.dueMs : dueMs < previous.dueMs;
    this.expect(!isBack, () => `the schedule went back from ${previous.dueMs} to ${dueMs}`);
    if (!isRun) return;
    this.expect(dueMs > this.#startedMs.get(cron)!, () => `the run for ${dueMs} precedes its expression`);
    const periodMs = this.#periodsMs.find((one) => cronOf(one) === cron)!;
    const isRight =
      this.#missed === 'all'
        ? dueMs - periodMs <= previous.dueMs || this.#periodsMs.length > 1
        : dueMs + periodMs + 1_000 > plannedAfterMs;
    this.expect(isRight, () => `with missed: '${this.#missed}', ${dueMs} is not the time to run next`);
  }

  #checkOrder(previousMs: number, dueMs: number): void {
    this.context.tally('scheduled runs');
    const [runCount, periodMs] = [this.#runCount, Math.max(...this.#periodsMs)];
    // A process that restarts may skip the times that passed before.
    const steady = [...this.#schedules];
    const isSteady = (): boolean => steady.some((one) => this.#schedules.has(one) && one.actor.process.alive);
    this.expectWithin(2 * periodMs + 2 * promptMs, () => this.#runCount > runCount || !isSteady(), 'the next run');
    const isComplete = this.#missed === 'all' && this.#periodsMs.length === 1 && this.#attempts === manyAttempts;
    const isNext = isComplete && !this.#wasRemoved ? dueMs === previousMs + periodMs : dueMs > previousMs;
    this.expect(isNext, () => `with missed: '${this.#missed}', the run for ${dueMs} follows that for ${previousMs}`);
  }
}

function cronOf(periodMs: number): string {
  return `*/${periodMs / 1_000} * * * * *`;
}
