/**
 * A cron schedule in several processes. Each scheduled time completes at most once, never early, in
 * order and without overlap, also while a deployment changes the expression. With `missed: 'all'`,
 * none is left out.
 */
import { sleep } from '@quorate/base';
import { op } from '@quorate/client';
import { type Missed, type Run, type RunOutcome, schedule } from '@quorate/recipes/scheduler';
import { chance, pick } from '../../cluster/random.ts';
import type { WorkloadContext, WorkloadType } from '../workload.ts';
import { type Actor, ClientWorkload, clientWorkload, promptMs } from './client-workload.ts';

/** The stored record of the last run, or of a new expression. */
interface LastRun {
  readonly dueMs: number;
  readonly cron: string;
  readonly job?: string;
}

const prefix = 'queue/schedule:tick/';
const outcomeKey = `${prefix}last-outcome`;
const manyAttempts = 100;
const longRunMsMax = 2_500;

class Schedules extends ClientWorkload {
  readonly #missed: Missed;
  /** The period of the first expression, and of the one that a deployment introduces, if any. */
  readonly #periodsMs: readonly number[];
  readonly #deployMs = this.random.below(Math.ceil(this.context.faultsMs / 2));
  /** When the first process with each expression started, on the wall clock. */
  readonly #startedMs = new Map<string, number>();
  readonly #attempts = pick(this.random, [2, manyAttempts, manyAttempts]);
  readonly #longRunPercent = pick(this.random, [25, 70]);
  readonly #running = new Map<Run, Actor>();
  /** The processes that have not closed their schedule for good. */
  readonly #open = new Set<Actor>();
  /** The schedules that are not closing. */
  readonly #schedules = new Set<{ readonly actor: Actor }>();
  readonly #retried = this.sometimes('a run is retried', 10);
  readonly #changed = this.sometimes('the expression changes during a run', 3);
  #runCount = 0;
  /** When the record of the last run was written, on the wall clock. */
  #recordedMs = 0;

  constructor(context: WorkloadContext, name: string) {
    super(context, name);
    this.#missed = pick(this.random, ['once', 'all', 'skip'] as const);
    this.#periodsMs = pick(this.random, [[1_000], [1_000], [2_000], [1_000, 2_000], [2_000, 1_000], [3_000, 1_000]]);
    this.history.onRevision((changes) => {
      for (const { key, value, previous } of changes) {
        if (key === 'completed' && previous !== undefined) this.#checkOrder(Number(previous.value), Number(value));
        if (key === outcomeKey) this.#checkOutcome(JSON.parse(value!), previous && JSON.parse(previous.value!));
        if (key === `${prefix}last-run`) this.#checkRecord(JSON.parse(value!), previous && JSON.parse(previous.value!));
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
    return hasRun ? undefined : 'a scheduled run';
  }

  async #participate(actor: Actor): Promise<void> {
    const ignore = (): void => {};
    const options = {
      missed: this.#missed,
      ttl: 2,
      attempts: this.#attempts,
      backoffMs: 5,
      onProblem: ignore,
      onFailed: ignore,
    };
    const isStopped = (): boolean => this.phase === 'stopped';
    this.#open.add(actor);
    while (!isStopped()) {
      const cron = cronOf(this.nowMs < this.#deployMs ? this.#periodsMs[0]! : pick(this.random, this.#periodsMs));
      if (!this.#startedMs.has(cron)) this.#startedMs.set(cron, this.wallMs);
      const running = schedule(actor.space, 'tick', { ...options, cron }, (run) => this.#run(actor, run));
      const open = { actor };
      this.#schedules.add(open);
      const staysPercent = this.#periodsMs.length === 1 ? 90 : 50;
      do await this.rest(actor, 8_000, isStopped);
      while (this.phase === 'healed' || (this.phase === 'faults' && chance(this.random, staysPercent)));
      this.#schedules.delete(open);
      await running.close(this.limits(actor)).catch((error: unknown) => this.tolerate(error));
    }
    this.#open.delete(actor);
  }

  async #run(actor: Actor, run: Run): Promise<void> {
    const dueMs = run.dueAt.getTime();
    this.log(actor, `runs the schedule for ${run.dueAt.toISOString()}, attempt ${run.attempt}`);
    const isDue = this.#periodsMs.some((periodMs) => dueMs % periodMs === 0) && dueMs <= actor.clock.wallMs();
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
    if (chance(this.random, 10)) throw new Error('the run failed');
    const success = [op.put('completed', String(dueMs)), ...run.finishOps()];
    await actor.space.kv.txn({ compare: [run.isOwner()], success }, { retry: 'always' });
  }

  #isOwner(run: Run): boolean {
    const actor = this.#running.get(run);
    return actor !== undefined && !run.signal.aborted && this.hasRunSince(actor, this.nowMs);
  }

  #checkOutcome({ status, dueMs, token }: RunOutcome, previous: RunOutcome | undefined): void {
    const isDone = dueMs <= Number(this.history.live.get('completed')?.value);
    this.expect(status !== 'completed' || isDone, () => `the run for ${dueMs} is recorded as completed, but is not`);
    this.expect(token >= (previous?.token ?? 0), () => `the outcome for ${dueMs} replaced a later one`);
  }

  #checkRecord({ dueMs, cron, job }: LastRun, previous: LastRun | undefined): void {
    const plannedAfterMs = this.#recordedMs;
    this.#recordedMs = this.wallMs;
    if (previous === undefined) return;
    const isRun = job !== undefined && job !== previous.job;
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
    const isNext = isComplete ? dueMs === previousMs + periodMs : dueMs > previousMs;
    this.expect(isNext, () => `with missed: '${this.#missed}', the run for ${dueMs} follows that for ${previousMs}`);
  }
}

function cronOf(periodMs: number): string {
  return `*/${periodMs / 1_000} * * * * *`;
}

export const schedulerWorkload: WorkloadType = clientWorkload('client-scheduler', 25, Schedules);
