/**
 * Producers, workers and an operator of a job queue. One call adds one job, no job is lost, an
 * attempt has one worker at a time, guarded effects happen exactly once, and attempts, delays and
 * backoff are kept. A new job is merged only into one that is waiting or active, and a job that
 * keeps crashing its process uses up no other interrupted job's last attempt.
 */
import { sleep } from '@quorate/base';
import { op } from '@quorate/client';
import {
  type AddOptions,
  DuplicateJobError,
  type Job,
  type JobCompletion,
  JobFailedError,
  type JobFailure,
  NoResultError,
  Queue,
  type QueueOptions,
  UnrecoverableError,
} from '@quorate/recipes/queue';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload, promptMs, timerSlackMs } from './client-workload.ts';
import type { KeyChange, KeyHistory } from './key-history.ts';
import { steadyLoad } from './load-shape.ts';
import { dataOf, describeCounts, isPaused, QueueIndex, queuePrefix } from './queue-index.ts';
import { type JobRecord, wrongQueueStep } from './queue-steps.ts';
import { startStubWorker } from './stub-worker.ts';

/** What is known about the job of one call. */
interface Tracked {
  readonly name: string;
  readonly attempts: number;
  readonly backoffMs: number;
  readonly dueMs: number;
  /** Whether handlers commit an effect together with the job's completion. */
  readonly isAtomic: boolean;
  readonly attemptTimeoutMs?: number | undefined;
  /** Whether it starts as the claim of a stub worker, whose crash uses up an attempt. */
  readonly isStub?: boolean;
  /** Whether its handler crashes the process. */
  readonly isCrashing?: boolean;
  /** How often it has done so while it had its claim, since it was stored. */
  crashCount?: number;
  readonly runs: Run[];
  /** The revision at which it was stored, or last moved out of the dead-letter queue. */
  addedRevision?: number;
  /** Set when the job is stored. */
  id?: string;
  end?: 'completed' | 'dead' | 'removed' | undefined;
  wasDead?: boolean;
  /** Whether the caller was told that its ID is in use. */
  isDuplicate?: boolean;
  hasEffect?: boolean;
}

interface Run {
  readonly actor: Actor;
  readonly job: Job<string>;
  /** `finishing` from the moment that the handler may complete the job. */
  state: 'running' | 'finishing' | 'snoozed' | 'failed';
  failedMs?: number;
  isUnrecoverable?: boolean;
}

interface OpenWorker {
  readonly actor: Actor;
  readonly concurrency: number;
  readonly running: Set<Job<string>>;
  /** When it has registered and read the queue at the latest, in a seed without faults. */
  readonly readyMs: number;
  /** Since when it has had a free slot, if it has one. */
  freeSinceMs: number;
}

const recordPrefix = `${queuePrefix}job/`;
const claimPrefix = `${queuePrefix}active/`;
const waitingKey = /^queue\/q\/(?:ready\/\d+-|delayed\/)(\d+)-/;
/** A worker starts with about ten round trips in a row, and may wait for a login. */
const startupMs = 2 * promptMs;
/** Recovery waits for up to a second, then reads twice and writes. A running scan goes first. */
const recoveryMs = 1_000 + 2 * promptMs;
/** The longest pause between a worker's passes over the history, with three workers and one that is closing. */
const trimPauseMs = 7_000;
const longKeepMs = 600_000;

const completedPrefix: string = `${queuePrefix}completed/`;
const lastPrefix = `${queuePrefix}last-completed/`;
/** The length of the two inverted numbers that precede the ID in a record's key. */
const orderLength = 33;

export class Jobs extends ClientWorkload {
  protected override denseStepsLeft = 100;
  /** A deep backlog comes with bulk additions and more slots, so that claims and completions share writes. */
  readonly #isDeep = this.context.load.backlogMax > steadyLoad.backlogMax;
  readonly #jobs = new Map<string, Tracked>();
  readonly #index = new QueueIndex(this.history);
  readonly #workers = new Set<OpenWorker>();
  /** The IDs that the operator has tried to remove. */
  readonly #removing = new Set<string>();
  /** The IDs that the operator has tried to retry. */
  readonly #retrying = new Set<string>();
  /** For each worker that a job has crashed although it was a suspect already, that job. */
  readonly #culprits = new Map<string, Tracked>();
  /** The claims whose end was reported to a listener, and whether by the recovery of a job. */
  readonly #reported = new Map<string, boolean>();
  /** The processes that have not closed their last worker. */
  readonly #working = new Set<Actor>();
  readonly #recovered = this.sometimes('a job is recovered from a dead worker', 10);
  readonly #retried = this.sometimes('a dead job is retried', 3);
  readonly #reused = this.sometimes('an ID is used again', 5);
  readonly #replaced = this.sometimes('a new job replaces a dead one', 3);
  readonly #crashedAgain = this.sometimes('a job crashes its process again', 5);
  readonly #expired = this.sometimes('a result expires', 3);
  readonly #overlapped = this.sometimes('a worker dies before the jobs of another are recovered', 10);
  readonly #trimmed = this.sometimes('a completed job is deleted', 10);
  readonly #retention: QueueOptions = pick(this.random, [
    {},
    { keepCompletedCount: 1 + this.random.below(4) },
    { keepCompletedMs: 1_500, keepCompletedCount: pick(this.random, [3, undefined]) },
  ]);
  /** Shares of the jobs that keep their result and that reuse an ID, and of the workers that close. */
  readonly #percents = {
    keep: pick(this.random, [20, 70]),
    reuse: pick(this.random, [15, 50]),
    close: pick(this.random, [3, 15, 50]),
  };
  /** Each crash takes seconds to recover from, so a seed has few such jobs. */
  #crashingJobsLeft = this.calm === undefined ? pick(this.random, [0, 1, 2]) : 0;
  /** When a job was last claimed, or the queue paused or resumed. */
  #busyMs = Number.NEGATIVE_INFINITY;
  /** Whether handlers keep their slots, until all workers are full. */
  #isFilling = false;
  #isOver = false;

  start(): void {
    this.history.onRevision((changes) => {
      const violation =
        this.#index.apply(changes) ??
        wrongQueueStep(this.history, changes, this.wallMs) ??
        wrongHistoryStep(this.history, changes, this.#retention, this.wallMs);
      this.expect(violation === undefined, () => violation!);
      for (const change of changes) this.#applied(change, changes);
    });
    this.spawn('producer', 1 + this.random.below(2), (actor) => {
      const queue = new Queue<string>(actor.space, 'q');
      this.repeat(actor, 'adding jobs', () => this.#addSome(actor, queue), 2_500);
    });
    // A single worker has no other one to make up for its mistakes.
    this.spawn('worker', pick(this.random, [1, 2, 2, 3]), (actor) => this.#work(actor));
    if (chance(this.random, 70))
      this.spawn('stubs', 1, (actor) => this.repeat(actor, 'crashing workers', () => this.#crashStubs(actor)), true);
    if (chance(this.random, 50)) this.spawn('admin', 1, (actor) => this.#operate(actor));
  }

  /** Requires that each worker can still use all of its slots, and leaves nothing behind. */
  override async probe(): Promise<void> {
    this.#isFilling = true;
    await this.context.cluster.waitFor(() => {
      const idle = this.#liveWorkers().find(({ running, concurrency }) => running.size < concurrency);
      return idle && `the worker of ${idle.actor.id} to use all of its ${idle.concurrency} slots`;
    });
    this.#isFilling = false;
    this.#isOver = true;
    await this.context.cluster.waitFor(() => {
      const open = [...this.#working].find(({ process: simProcess }) => simProcess.alive);
      return open ? `the worker of ${open.id} to close` : this.history.under(`${queuePrefix}worker/`)[0]?.key;
    });
    await super.probe();
  }

  protected override missing(): string | undefined {
    const open = this.history
      .under(recordPrefix)
      .find(({ createRevision }) => this.phase === 'stopped' || createRevision <= this.healedRevision);
    return open && `job ${dataOf(open)} to complete`;
  }

  /** Slow workers must be able to drain the backlog within the recovery limit. */
  get #isBacklogFull(): boolean {
    return this.#index.waitingCount >= (this.phase === 'faults' ? this.context.load : steadyLoad).backlogMax;
  }

  async #addSome(actor: Actor, queue: Queue<string>): Promise<boolean> {
    if (this.#isBacklogFull) return false;
    const add = (): Promise<void> => this.#add(actor, queue);
    if (this.#isDeep && this.phase === 'faults') return this.concurrently(logUniform(this.random, 2, 25), add);
    return this.concurrently(pick(this.random, [1, 1, 3]), () => this.rest(actor, 10).then(add));
  }

  async #add(actor: Actor, queue: Queue<string>): Promise<void> {
    const { random } = this;
    const name = this.newId(actor);
    const delayMs = chance(random, 25) ? random.below(1_500) : 0;
    const retries = { attempts: 1 + random.below(4), backoffMs: logUniform(random, 1, 300) };
    const keepsResult = chance(random, this.#percents.keep);
    const keepResultMs = chance(random, 50) ? longKeepMs : logUniform(random, 20, 2_000);
    const usedId = chance(random, this.#percents.reuse)
      ? [...this.#jobs.values()].at(-1 - random.below(6))?.id
      : undefined;
    const options = {
      ...retries,
      delayMs,
      priority: random.below(3),
      ...(chance(random, 50) && { id: name }),
      ...(chance(random, 20) && { attemptTimeoutMs: logUniform(random, 20, 2_000) }),
      ...(keepsResult && { keepResultMs }),
    };
    const traits = { isAtomic: chance(random, 50), attemptTimeoutMs: options.attemptTimeoutMs };
    const isCrashing = this.phase === 'faults' && chance(random, 30) && this.#crashingJobsLeft-- > 0;
    const job: Tracked = { name, ...retries, ...traits, isCrashing, dueMs: this.nowMs + delayMs, runs: [] };
    this.#jobs.set(name, job);
    if (usedId !== undefined) {
      if (!(await this.#addWithUsedId(actor, queue, job, { ...options, id: usedId }))) return;
      this.#reused();
    } else if (chance(random, 10)) await queue.addAll([name], { ...this.limits(actor), optionsFor: () => options });
    else if (chance(random, 20))
      await actor.space.kv.txn({ success: [...queue.prepare(name, options).ops] }, { retry: 'always' });
    else await queue.add(name, { ...options, ...this.limits(actor), ifExists: 'reject' });
    this.log(actor, `adds job ${name}`);
    this.expect(job.id !== undefined, () => `job ${name} was acknowledged, but not stored`);
    if (keepsResult && keepResultMs === longKeepMs) this.runIn(actor, () => this.#checkResult(queue, job));
  }

  /** Resolves with false if the job was merged into another one. */
  async #addWithUsedId(actor: Actor, queue: Queue<string>, job: Tracked, options: AddOptions): Promise<boolean> {
    const { name } = job;
    const { changes, live } = this.history;
    const key = recordPrefix + options.id;
    const [wasInUse, changeCount] = [live.has(key), changes.length];
    const method = pick(this.random, ['add', 'add', 'addAll', 'prepare'] as const);
    try {
      if (method === 'add') await queue.add(name, { ...options, ...this.limits(actor), ifExists: 'reject' });
      else if (method === 'addAll') await queue.addAll([name], { ...this.limits(actor), optionsFor: () => options });
      else {
        const { ops } = queue.prepare(name, { ...options, ifExists: 'skip' });
        await actor.space.kv.txn({ success: [...ops] }, { retry: 'always' });
      }
      if (method === 'add' || job.id !== undefined) return true;
    } catch (error) {
      if (!(error instanceof DuplicateJobError)) throw error;
      job.isDuplicate = true;
      this.expect(job.id === undefined, () => `job ${name} was added, but rejected as a duplicate`);
    }
    const isMerged = wasInUse || changes.slice(changeCount).some((change) => change.key === key);
    this.expect(isMerged, () => `job ${name} was dropped, although no job with its ID was waiting or active`);
    return false;
  }

  async #checkResult(queue: Queue<string>, job: Tracked): Promise<void> {
    const { addedRevision } = job;
    // By the time of the call, a later job may have the same ID.
    const candidates = (): Tracked[] =>
      [...this.#jobs.values()].filter((other) => other.id === job.id && other.addedRevision! >= addedRevision!);
    try {
      const result = await queue.result(job.id!);
      const isRight = candidates().some(({ name, end }) => name === result && end === 'completed');
      this.expect(isRight, () => `job ${job.name} has the result ${result}`);
    } catch (error) {
      if (!(error instanceof JobFailedError || error instanceof NoResultError)) return this.tolerate(error);
      // A waiter without a watch can miss the job's end, and then find its ID removed or in use.
      const isReplaced = this.#removing.has(job.id!) || candidates().length > 1 || job.addedRevision !== addedRevision;
      const isRight = error instanceof JobFailedError ? candidates().some(({ wasDead }) => wasDead) : isReplaced;
      this.expect(isRight, () => `job ${job.name} has a wrong result: ${error}`);
    }
  }

  /**
   * Lets workers die close together, often during the recovery from the previous death. It then
   * waits for the recovery, so that its own next round cannot make up for one that was missed.
   */
  async #crashStubs(actor: Actor): Promise<boolean> {
    const { random } = this;
    if (this.#isBacklogFull) return false;
    const jobs = Array.from({ length: pick(random, [1, 2, 2, 3]) }, (): Tracked => {
      const traits = { attempts: 1 + random.below(2), backoffMs: logUniform(random, 1, 300), isAtomic: false };
      return { name: this.newId(actor).replaceAll('/', '-'), ...traits, isStub: true, dueMs: this.nowMs, runs: [] };
    });
    for (const job of jobs) this.#jobs.set(job.name, job);
    const leases = await Promise.all(jobs.map((job) => startStubWorker(actor.space, job)));
    for (const lease of leases) {
      this.runIn(actor, () => this.attempt(actor.space.lease.revoke(lease)));
      await (chance(random, 70) ? this.restForCalls(actor, 1 + random.below(3), 400) : this.rest(actor, 400));
    }
    const isClaimed = ({ name }: Tracked): boolean => this.history.live.has(`${claimPrefix}${name}/${name}`);
    while (jobs.some(isClaimed) && !actor.isClosing()) await sleep(actor.clock, 100);
    return true;
  }

  async #operate(actor: Actor): Promise<void> {
    const queue = new Queue<string>(actor.space, 'q');
    const steps = [this.#retryDead, this.#retryDead, this.#remove, this.#count, this.#listCompleted, this.#pause];
    this.repeat(actor, 'managing jobs', () => pick(this.random, steps).bind(this)(actor, queue), 2_000);
    // A pause can take effect long after its call has failed.
    while (!this.#isOver) {
      await this.rest(actor, 1_000);
      if (isPaused(this.history)) await this.attempt(queue.resume());
    }
  }

  async #retryDead(actor: Actor, queue: Queue<string>): Promise<void> {
    for await (const { id, data } of queue.dead({ ...this.limits(actor), limit: 2 })) {
      this.expect(this.#jobs.get(data)!.wasDead === true, () => `job ${data} is listed as dead, but never was`);
      this.#retrying.add(id);
      await queue.retry(id, this.limits(actor));
    }
  }

  async #remove(actor: Actor, queue: Queue<string>): Promise<boolean> {
    const job = [...this.#jobs.values()].findLast(({ id, end }) => id !== undefined && end !== 'completed');
    if (job?.id === undefined) return false;
    const { id } = job;
    const { changes } = this.history;
    const count = changes.length;
    this.#removing.add(id);
    if (!(await queue.remove(id, this.limits(actor)))) return true;
    const keys = [recordPrefix + id, `${queuePrefix}dead/${id}`];
    const isRemoved = changes.slice(count).some(({ key, value }) => value === undefined && keys.includes(key));
    this.expect(isRemoved, () => `job ${job.name} was reported as removed, but was not`);
    return true;
  }

  async #count(actor: Actor, queue: Queue<string>): Promise<void> {
    const { counts } = this.#index;
    const first = counts.length - 1;
    const { ready, delayed, active, dead } = await queue.counts(this.limits(actor));
    const found = describeCounts(ready + delayed, active, dead);
    this.expect(counts.includes(found, first), () => `the queue never had ${found} during the call`);
  }

  async #listCompleted(actor: Actor, queue: Queue<string>): Promise<void> {
    let laterMs = Number.POSITIVE_INFINITY;
    for await (const job of queue.history.list({ ...this.limits(actor), limit: 3 })) {
      const { data, result, attempts, startedAtMs, finishedAtMs } = job;
      const { end, runs } = this.#jobs.get(data)!;
      const isOrdered = startedAtMs <= finishedAtMs && finishedAtMs <= laterMs;
      const isRight = end === 'completed' && result === data && attempts === latestOf(runs)!.job.attempt && isOrdered;
      this.expect(isRight, () => `the history lists ${JSON.stringify(job)}`);
      laterMs = finishedAtMs;
    }
  }

  async #pause(actor: Actor, queue: Queue<string>): Promise<void> {
    if (this.phase === 'faults') await queue.pause(this.limits(actor));
  }

  /** Runs one worker after another, and closes some of them with a deadline. */
  async #work(actor: Actor): Promise<void> {
    const queue = new Queue<string>(actor.space, 'q', this.#retention);
    this.#working.add(actor);
    while (!this.#isOver && !actor.isClosing()) {
      const concurrency = 1 + this.random.below(this.#isDeep ? 12 : 3);
      const running = new Set<Job<string>>();
      const open = { actor, concurrency, running, readyMs: this.nowMs + startupMs, freeSinceMs: this.nowMs };
      let isClosed = false;
      const handler = async (job: Job<string>): Promise<string> => {
        running.add(job);
        const { size } = running;
        this.expect(size <= concurrency, () => `${actor.id} runs ${size} jobs with a concurrency of ${concurrency}`);
        this.expect(!isClosed, () => `${actor.id} runs job ${job.data} after its worker was closed`);
        if (size === concurrency) open.freeSinceMs = Number.POSITIVE_INFINITY;
        return this.#handle(actor, job).finally(() => {
          running.delete(job);
          open.freeSinceMs = this.nowMs;
        });
      };
      const onCompleted = ({ job: { data, token }, result }: JobCompletion<string>): void => {
        const isRight = result === data && this.#jobs.get(data)!.end === 'completed';
        this.expect(isRight, () => `${actor.id} reports that job ${data} completed with ${result}`);
        this.#checkReportedOnce(`the completion of job ${data}`, false);
        const isLatest = this.#jobs.get(data)!.runs.every(({ job }) => job.token <= token);
        this.expect(isLatest, () => `${actor.id} reports the completion of job ${data} after losing its claim`);
      };
      const onFailed = ({ job: { data, token }, error, isDead }: JobFailure<string>): void => {
        this.expect(!isDead || this.#jobs.get(data)!.wasDead === true, () => `job ${data} is reported as dead`);
        this.#checkReportedOnce(`the failure of job ${data} with token ${token}`, String(error).endsWith(' died'));
      };
      // A handler that holds its job through an idle period ignores its timeout, which is a real problem.
      const isStuck = (): boolean =>
        this.context.load.idle?.holds === true && [...running].some(({ signal }) => signal.aborted);
      const listeners = {
        onCompleted,
        onFailed,
        onProblem: (problem: unknown) => isStuck() || this.onProblem(problem),
      };
      // The checks of `concurrency` and `close` also cover handlers that a pause keeps running.
      const worker = queue.work(handler, { concurrency, ttl: 2, waitForTimedOutHandlers: true, ...listeners });
      this.#workers.add(open);
      const isEnding = (): boolean => this.#isFilling || this.#isOver;
      do await this.think(actor, 8_000, isEnding);
      while (!isEnding() && (this.phase !== 'faults' || !chance(this.random, this.#percents.close)));
      await this.#fill(open, queue);
      this.#workers.delete(open);
      this.log(actor, 'closes its worker');
      let isInterrupted = false;
      await worker.close(this.#isOver ? {} : this.limits(actor)).catch((error: unknown) => {
        isInterrupted = true;
        this.tolerate(error);
      });
      isClosed = true;
      const left = [...running].find(({ signal }) => !(isInterrupted && signal.aborted));
      this.expect(left === undefined, () => `the worker of ${actor.id} closed while job ${left?.data} was running`);
    }
    this.#working.delete(actor);
  }

  /** Two workers that recover a job can write identical records, and so both report it. */
  #checkReportedOnce(what: string, isRecovery: boolean): void {
    const wasRecovery = this.#reported.get(what);
    this.expect(wasRecovery === undefined || (wasRecovery && isRecovery), () => `${what} is reported twice`);
    this.#reported.set(what, isRecovery);
  }

  /** Supplies jobs until all workers are full. */
  async #fill({ actor, concurrency, running }: OpenWorker, queue: Queue<string>): Promise<void> {
    for (; this.#isFilling; await sleep(actor.clock, 50)) {
      if (running.size === concurrency || this.#index.waitingCount >= concurrency) continue;
      const job = { name: this.newId(actor), attempts: 1, backoffMs: 1, isAtomic: false, dueMs: this.nowMs };
      this.#jobs.set(job.name, { ...job, runs: [] });
      await this.attempt(queue.add(job.name, { attempts: job.attempts }));
    }
  }

  async #handle(actor: Actor, job: Job<string>): Promise<string> {
    const tracked = this.#jobs.get(job.data)!;
    const run: Run = { actor, job, state: 'running' };
    this.log(actor, `runs job ${job.data}, attempt ${job.attempt}, token ${job.token}`);
    this.#checkStart(tracked, run);
    tracked.runs.push(run);
    this.#recovered(tracked.runs.some((earlier) => !earlier.actor.process.alive && earlier.state === 'running'));
    if (tracked.isCrashing) await this.#crash(tracked, run);
    const timeoutAtMs = this.nowMs + (tracked.attemptTimeoutMs ?? Number.POSITIVE_INFINITY) + timerSlackMs;
    const startedMs = this.nowMs;
    const isLong = this.phase === 'faults' && chance(this.random, this.#isDeep ? 5 : 20);
    await this.stayInSection(actor, isLong ? 5_000 : 100);
    while (this.#isFilling) await sleep(actor.clock, 50);
    const isOverdue = this.nowMs > timeoutAtMs && this.hasAccurateClocks && this.hasRunSince(actor, startedMs);
    this.expect(!isOverdue || job.signal.aborted, () => `job ${job.data} has outlasted its timeout`);
    const dice = actor.isBroken ? 0 : this.random.below(this.#isDeep ? 30 : 10);
    if (dice < 2) {
      run.state = 'failed';
      if (!job.signal.aborted) run.failedMs = this.nowMs;
      run.isUnrecoverable = chance(this.random, 15);
      throw new (run.isUnrecoverable ? UnrecoverableError : Error)('the handler failed');
    }
    run.state = dice === 2 ? 'snoozed' : 'finishing';
    if (run.state === 'snoozed') job.snooze(this.random.below(300));
    else if (tracked.isAtomic) {
      const success = [op.put(`effect/${job.data}`, ''), ...job.finishOps(job.data)];
      await actor.space.kv.txn({ compare: [job.isOwner()], success }, { retry: 'always' });
    }
    return job.data;
  }

  /** Crashes the process, immediately or after other jobs have started, unless the attempt is over by then. */
  async #crash(tracked: Tracked, { actor, job }: Run): Promise<void> {
    if (chance(this.random, 50)) await this.rest(actor, 300);
    const claim = this.history
      .under(claimPrefix)
      .find(({ createRevision, key }) => createRevision === job.token && key.endsWith(`/${job.id}`));
    if (claim === undefined || job.signal.aborted || !actor.app.isTarget || this.#isFilling || this.#isOver) return;
    const count = (tracked.crashCount ?? 0) + 1;
    tracked.crashCount = count;
    this.expect(count <= tracked.attempts, () => `job ${tracked.name} crashes more processes than it has attempts`);
    const wasSuspect = isSuspect(this.history.live.get(recordPrefix + job.id)!);
    this.#crashedAgain(wasSuspect);
    if (wasSuspect) this.#culprits.set(claim.key.split('/')[3]!, tracked);
    this.strike(actor, 'crashes');
    await new Promise(() => {});
  }

  #checkStart(job: Tracked, run: Run): void {
    const { name, attempts, backoffMs, dueMs, runs, addedRevision } = job;
    const { attempt, token } = run.job;
    const hasTimeout = job.attemptTimeoutMs !== undefined;
    const failures = runs.filter(({ state }) => state === 'failed').length + Number(job.isStub === true);
    const isWasted = attempt > failures + 1 && !hasTimeout && this.calm?.isUndisturbedSince(dueMs - 1_500) === true;
    this.expect(!isWasted, () => `job ${name} runs attempt ${attempt} after ${failures} failures`);
    this.expect(attempt <= attempts, () => `job ${name} has ${attempts} attempts, but runs attempt ${attempt}`);
    this.expect(this.nowMs + timerSlackMs >= dueMs, () => `job ${name} runs before its delay has passed`);
    for (const earlier of runs) {
      const isConcurrent = (): boolean => this.#isOwner(earlier) && this.#isOwner(run);
      this.expectSoonNot(isConcurrent, `${earlier.actor.id} and ${run.actor.id} run job ${name} concurrently`);
      this.expect(earlier.job.token !== token, () => `job ${name} runs twice with token ${token}`);
      // A paused worker can start an old claim late.
      if (earlier.job.token > token || earlier.job.token < addedRevision!) continue;
      const { failedMs } = earlier;
      const least = earlier.job.attempt + (failedMs === undefined ? 0 : 1);
      this.expect(attempt >= least, () => `job ${name} runs attempt ${attempt} after attempt ${earlier.job.attempt}`);
      // A worker that was paused fails an attempt that others have already given up on.
      if (failedMs === undefined || earlier.actor.app.pausedUntilMs > 0 || !this.hasAccurateClocks) continue;
      const isEarly = this.nowMs + timerSlackMs < failedMs + backoffMs * 2 ** (earlier.job.attempt - 1);
      this.expect(!isEarly, () => `job ${name} was retried before its backoff had passed`);
    }
  }

  /**
   * A job that is due must not wait while a worker has a free slot. Any claim excuses it, because
   * the workers may be busy with a backlog.
   */
  #expectClaim(entry: KeyChange, atMicros: number): void {
    const dueMs = this.nowMs + Math.max(0, atMicros / 1_000 - this.wallMs);
    const isStarved = (): boolean =>
      this.history.live.get(entry.key) === entry &&
      !isPaused(this.history) &&
      this.#busyMs < dueMs &&
      this.#liveWorkers().some(({ readyMs, freeSinceMs }) => Math.max(readyMs, freeSinceMs) <= dueMs);
    this.expectWithin(dueMs - this.nowMs + 1.5 * promptMs, () => !isStarved(), `starting job ${entry.key}`);
  }

  /** The jobs of a worker that is gone must not stay active while another worker runs. */
  #expectRecovery(worker: string): void {
    const sinceMs = this.nowMs;
    const claims = this.history.under(`${claimPrefix}${worker}/`);
    const isOrphan = ({ key }: KeyChange): boolean =>
      !this.history.live.has(`${queuePrefix}worker/${key.split('/')[3]}`);
    this.#overlapped(claims.length > 0 && this.history.under(claimPrefix).filter(isOrphan).length > claims.length);
    const isMissed = (): boolean =>
      claims.some(({ key }) => this.history.live.has(key)) &&
      this.#liveWorkers().some(({ readyMs }) => readyMs <= sinceMs + promptMs);
    if (claims.length > 0) this.expectWithin(recoveryMs, () => !isMissed(), `recovering the jobs of ${worker}`);
  }

  #liveWorkers(): OpenWorker[] {
    return [...this.#workers].filter(({ actor }) => actor.process.alive && !actor.isClosing());
  }

  #isOwner({ actor, job, state }: Run): boolean {
    return state === 'running' && !job.signal.aborted && this.hasRunSince(actor, this.nowMs);
  }

  #applied(change: KeyChange, together: readonly KeyChange[]): void {
    const { key, value, previous } = change;
    if (key.startsWith('effect/')) {
      const job = this.#jobs.get(key.slice('effect/'.length))!;
      this.expect(job.hasEffect !== true, () => `the effect of job ${job.name} was committed twice`);
      job.hasEffect = true;
    }
    const [, , group, name] = key.split('/');
    if (group === 'paused' || (group === 'active' && value !== undefined)) this.#busyMs = this.nowMs;
    if (group === 'worker' && value === undefined) this.#expectRecovery(name!);
    this.#expired(group === 'expiry' && value === undefined);
    this.#trimmed(group === 'completed' && value === undefined);
    const [, atMicros] = waitingKey.exec(key) ?? [];
    if (atMicros !== undefined && value !== undefined) this.#expectClaim(change, Number(atMicros));
    if (!key.startsWith(recordPrefix) || (value !== undefined && previous !== undefined)) return;
    const job = this.#jobs.get(dataOf(previous ?? change))!;
    if (value !== undefined) {
      const id = key.slice(recordPrefix.length);
      const wasDead = together.some((other) => other.key === `${queuePrefix}dead/${id}`);
      const isRetry = wasDead && job.end === 'dead' && this.#retrying.has(id);
      this.#retried(isRetry);
      this.#replaced(wasDead && !isRetry);
      this.expect(job.id === undefined || isRetry, () => `job ${job.name} was added twice`);
      this.expect(job.isDuplicate !== true, () => `job ${job.name} was added, but rejected as a duplicate`);
      job.id = id;
      job.crashCount = 0;
      job.addedRevision = change.revision;
      job.end = undefined;
      return;
    }
    const isUnindexed = (other: KeyChange): boolean =>
      other.value === undefined && /\/(ready|delayed)\//.test(other.key) && other.key.endsWith(`-${job.id}`);
    if (this.#removing.has(job.id!) && together.some(isUnindexed)) {
      job.end = 'removed';
      return;
    }
    const dead = together.find((other) => other.key === `${queuePrefix}dead/${job.id}` && other.value !== undefined);
    job.end = dead === undefined ? 'completed' : 'dead';
    this.context.tally(`${job.end} jobs`);
    if (dead !== undefined) {
      job.wasDead = true;
      const { failed, error } = JSON.parse(dead.value!) as JobRecord;
      const culprit = this.#culprits.get(/^worker (.+) died$/.exec(error!.message)?.[1] ?? '') ?? job;
      const isVictim = culprit !== job && isSuspect(previous!);
      this.expect(!isVictim, () => `job ${job.name} is dead, because job ${culprit.name} crashed its process again`);
      const isFinal = job.runs.some((run) => run.isUnrecoverable === true && run.job.attempt === failed);
      const isExhausted = failed === job.attempts;
      this.expect(isFinal || isExhausted, () => `job ${job.name} is dead after ${failed} of ${job.attempts} attempts`);
      return;
    }
    const latest = latestOf(job.runs);
    const isHandled = latest?.state === 'finishing' && (!job.isAtomic || job.hasEffect === true);
    this.expect(isHandled, () => `job ${job.name} was deleted, but its latest attempt did not complete it`);
    const isRecorded = together.some(
      (other) => other.key.startsWith(completedPrefix) && other.value && dataOf(other) === job.name,
    );
    const { keepCompletedCount, keepCompletedMs } = this.#retention;
    const isKept = (keepCompletedCount ?? keepCompletedMs) !== undefined;
    this.expect(isRecorded === isKept, () => `job ${job.name} completed ${isKept ? 'without' : 'with'} a record`);
    if (keepCompletedCount !== undefined) this.#expectTrimmed(latest!.actor, keepCompletedCount);
  }

  #expectTrimmed(actor: Actor, keepCount: number): void {
    const records = this.history.under(completedPrefix);
    const open = this.#liveWorkers().find((one) => one.actor === actor);
    const isTrimmed = (): boolean =>
      records.filter(({ key }) => this.history.live.has(key)).length <= keepCount ||
      !this.#liveWorkers().includes(open!);
    this.expectWithin(trimPauseMs + 2 * promptMs, isTrimmed, 'deleting the oldest completed jobs');
  }
}

/**
 * Returns the rule for a queue's completed jobs that the latest revision of `history`, with these
 * changes, violates.
 */
function wrongHistoryStep(
  history: KeyHistory,
  changes: readonly KeyChange[],
  { keepCompletedCount, keepCompletedMs }: QueueOptions,
  wallMs: number,
): string | undefined {
  for (const change of changes.filter(({ key }) => key.startsWith(completedPrefix))) {
    const name = change.key.slice(completedPrefix.length);
    const [order, id] = [name.slice(0, orderLength), name.slice(orderLength + 1)];
    const last = changes.find(({ key }) => key === lastPrefix + id);
    if (change.value !== undefined) {
      const job = changes.find(({ key, value }) => key === `${queuePrefix}job/${id}` && value === undefined)?.previous;
      if (job === undefined || dataOf(job) !== dataOf(change)) return `job ${id} was recorded without completing`;
      if (last?.value !== order) return `the record of job ${id} cannot be found by its ID`;
      continue;
    }
    if (history.live.get(lastPrefix + id)?.value === order || (last !== undefined && last.previous!.value !== order))
      return `the record of job ${id} was not deleted together with its own ID`;
    const newerCount = history.under(completedPrefix).filter(({ key }) => key < change.key).length;
    const isExpired = keepCompletedMs !== undefined && 9e15 - Number.parseInt(order, 10) + keepCompletedMs <= wallMs;
    if (!isExpired && (keepCompletedCount === undefined || newerCount < keepCompletedCount))
      return `the record of job ${id} was deleted early`;
  }
  return undefined;
}

function isSuspect({ value }: KeyChange): boolean {
  return (JSON.parse(value!) as JobRecord).error?.crashes !== undefined;
}

function latestOf(runs: readonly Run[]): Run | undefined {
  return runs.toSorted((a, b) => a.job.token - b.job.token).at(-1);
}
