/**
 * Deep backlogs, bursts and idle periods for unequal workers, and the controls of a queue. Jobs
 * start in order and without delay, workers take turns, and cancellation, progress, updates and retention do what
 * they report.
 */
import { sleep } from '@quorate/base';
import {
  type ActiveJob,
  type AddOptions,
  JobCanceledError,
  type JobCompletion,
  Queue,
  type Worker,
} from '@quorate/recipes/queue';
import { chance, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload, promptMs } from './client-workload.ts';
import type { KeyChange } from './key-history.ts';
import { dataOf, QueueIndex, queuePrefix } from './queue-index.ts';
import { Turns } from './queue-turns.ts';
import { startStalledWorkers } from './stub-worker.ts';

/** The data and the progress of a job: how many updates it has had, and by which claim the last. */
interface Step {
  readonly step: number;
  readonly token?: number;
}

interface Tracked {
  /** The claim that the job has in the store. */
  claim?: KeyChange | undefined;
  /** The step of its data when it was claimed, by token. */
  readonly claimedSteps: Map<number, number>;
  readonly running: Set<ActiveJob<Step>>;
  /** The tokens of the attempts whose handler has returned. */
  readonly handled: Set<number>;
  /** True once a call of `cancel` has started. */
  isCanceling?: boolean;
  /** `canceled` if its worker was told. */
  end?: 'canceled' | 'other';
  isReported?: boolean;
}

interface OpenWorker {
  readonly actor: Actor;
  readonly worker: Worker<Step>;
  runningCount: number;
  /** Counts the starts of its jobs, and the changes to its controls. */
  changeCount: number;
  changedMs: number;
}

/** The manual's bound on overtaking, per slot of all workers. */
const overtakesPerSlotMax = 40;
/** Bounds the cost of a seed. */
const bulkJobsMax = 250;
const smallBacklog = 10;

export class Dispatch extends ClientWorkload {
  protected override readonly endsLeases = false;
  readonly #index = new QueueIndex(this.history);
  readonly #jobs = new Map<string, Tracked>();
  readonly #workers = new Set<OpenWorker>();
  /** The ready jobs by index key, and how many later ones were claimed since the workers changed. */
  readonly #ready = new Map<string, { readonly revision: number; overtakes: number }>();
  readonly #turns = new Turns(promptMs);
  readonly #hasControls = chance(this.random, 60);
  readonly #keepDeadCount = this.random.below(3);
  /** The highest concurrency of each worker. Few slots make the bound on overtaking tight. */
  readonly #slots = pick(this.random, [
    [1, 1],
    [1, 1],
    [1, 3, 1],
    [2, 1, 1, 2],
  ]);
  readonly #tookOver = this.sometimes('a worker takes over from the coordinator', 10);
  readonly #revoked = this.sometimes('an offer is revoked', 10);
  readonly #aborted = this.sometimes('a running job is canceled', 5);
  /** Message delays and long jobs cause a few of both. */
  readonly #takeover = this.fallback('a worker took over from the coordinator', 5);
  readonly #revocation = this.fallback('an offer was revoked', 60);
  readonly #rescued = this.sometimes('a job is added behind stalled workers', 1);
  /** A light load shows whose turn it is. */
  #bulkJobsLeft = pick(this.random, this.calm === undefined ? [bulkJobsMax] : [0, bulkJobsMax]);
  #stallsLeft = this.calm !== undefined && chance(this.random, 40) ? 1 : 0;
  #isStalled = false;
  #hasLongJob = false;

  start(): void {
    this.history.onRevision((changes) => {
      const violation = this.#index.apply(changes);
      this.expect(violation === undefined, () => violation!);
      for (const change of changes) {
        this.#applied(change, changes);
        if (this.calm !== undefined) this.#checkTurns(change, changes);
      }
    });
    this.spawn('producer', 1, (actor) => {
      const queue = this.#open(actor);
      this.repeat(actor, 'adding jobs', () => this.#add(actor, queue), 3_000);
      if (this.#hasControls) this.repeat(actor, 'canceling jobs', () => this.#cancel(actor, queue), 2_000);
    });
    this.spawn('worker', this.#slots.length, (actor, i) => this.#work(actor, this.#slots[i]!));
  }

  protected override missing(): string | undefined {
    const [open] = this.phase === 'stopped' ? this.history.under(`${queuePrefix}job/`) : [];
    return open && `${open.key} to complete`;
  }

  #open({ space }: Actor): Queue<Step> {
    if (!this.#hasControls) return new Queue(space, 'q');
    return new Queue(space, 'q', { defaultJobOptions: { attempts: 2 }, keepDeadCount: this.#keepDeadCount });
  }

  async #add(actor: Actor, queue: Queue<Step>): Promise<boolean> {
    const { random } = this;
    this.#expectStart();
    if (this.#index.waitingCount >= smallBacklog) return false;
    if (this.#stallsLeft > 0 && this.isCalm && chance(random, 50)) return this.#addBehindStalledWorkers(actor, queue);
    // The order is only checked without faults, and needs a deep backlog.
    const sizes = this.calm === undefined ? [1, 1, 4, 30, 150] : [4, 150, 150];
    const size = this.phase === 'faults' ? pick(random, sizes) : 1;
    const count = Math.max(1, Math.min(size, this.#bulkJobsLeft));
    this.#bulkJobsLeft -= count;
    const optionsFor = (): AddOptions => this.#newJob(actor);
    const delayMs = count < 100 && chance(random, 25) ? random.below(1_500) : 0;
    await queue.addAll(Array(count).fill({ step: 0 }), { delayMs, backoffMs: 20, optionsFor });
    return true;
  }

  #newJob(actor: Actor): AddOptions {
    const id = this.newId(actor).replaceAll('/', '-');
    this.#jobs.set(id, { claimedSteps: new Map(), running: new Set(), handled: new Set() });
    return { id, priority: chance(this.random, 5) ? 1 : 0 };
  }

  /** An idle worker must notice a job, however many workers outrank it. */
  async #addBehindStalledWorkers(actor: Actor, queue: Queue<Step>): Promise<boolean> {
    const registered = this.history.under(`${queuePrefix}worker/`);
    const term = 1 + Math.max(0, ...registered.map(({ value }) => termOf(value)));
    this.#stallsLeft--;
    this.#isStalled = true;
    const lease = await startStalledWorkers(actor.space, pick(this.random, [2, 40]), term);
    const id = await queue.add({ step: 0 }, this.#newJob(actor));
    this.#rescued();
    this.#expectStart();
    const { claimedSteps } = this.#jobs.get(id)!;
    for (let i = 0; i < 35 && claimedSteps.size === 0; i++) await sleep(actor.clock, 100);
    await actor.space.lease.revoke(lease);
    this.context.scheduler.after(promptMs, () => (this.#isStalled = false));
    return true;
  }

  #checkTurns(change: KeyChange, together: readonly KeyChange[]): void {
    // The handler of a canceled job still occupies a slot.
    const hasOrphan =
      this.#hasControls && [...this.#jobs.values()].some(({ running, claim }) => running.size > 0 && !claim);
    if (hasOrphan || this.#isStalled || !this.calm!.isUndisturbedSince(this.nowMs)) this.#turns.reset(this.nowMs);
    for (const { what, hasChanged } of this.#turns.apply(change, together, this.nowMs))
      this.expectWithin(promptMs, hasChanged, what);
  }

  async #cancel(actor: Actor, queue: Queue<Step>): Promise<void> {
    const active = [...this.#jobs].filter(([, { claim }]) => claim !== undefined);
    const [id, job] = (chance(this.random, 70) ? active[0] : undefined) ?? [...this.#jobs].at(-1) ?? [];
    if (id === undefined || job === undefined) return;
    const { lastRevision } = this.context.cluster.truth;
    if (chance(this.random, 50)) this.runIn(actor, () => this.#followProgress(queue, id, job));
    job.isCanceling = true;
    const isCanceled = await queue.cancel(id, this.limits(actor));
    const records = this.history.valuesSince(`${queuePrefix}job/${id}`, lastRevision);
    const isRight = isCanceled
      ? records.at(-1) === undefined && records.some((record) => record !== undefined)
      : records.includes(undefined);
    this.expect(isRight, () => `cancel() returned ${isCanceled} for job ${id}`);
  }

  async #followProgress(queue: Queue<Step>, id: string, job: Tracked): Promise<void> {
    const hasExisted = this.history.live.has(`${queuePrefix}job/${id}`);
    let position = 0;
    try {
      for await (const progress of queue.watchProgress(id)) {
        position = this.history
          .valuesSince(`${queuePrefix}progress/${id}`, 0)
          .indexOf(JSON.stringify(progress), position);
        this.expect(position >= 0, () => `job ${id} never had the progress ${JSON.stringify(progress)} in this order`);
      }
      this.expect(!hasExisted || job.end !== undefined, () => `the progress of job ${id} ended before the job`);
    } catch (error) {
      this.tolerate(error);
    }
  }

  async #work(actor: Actor, slots: number): Promise<void> {
    const { random } = this;
    const queue = this.#open(actor);
    const jobMsMax = pick(random, [0, 0, 30, 400]);
    const handler = async (job: ActiveJob<Step>): Promise<void> => {
      open.changeCount++;
      const count = ++open.runningCount;
      // Claims in flight outlast a change of the concurrency.
      const sinceMs = this.nowMs - 2 * promptMs;
      const limit = open.changedMs < sinceMs && this.calm?.isUndisturbedSince(sinceMs) ? worker.concurrency : slots;
      this.expect(count <= limit, () => `${actor.id} runs ${count} jobs with a concurrency of ${limit}`);
      this.expect(!worker.isPaused, () => `${actor.id} starts job ${job.id} while it is paused`);
      const tracked = this.#jobs.get(job.id)!;
      tracked.running.add(job);
      try {
        await this.#handle(actor, job, tracked, jobMsMax);
        tracked.handled.add(job.token);
      } finally {
        tracked.running.delete(job);
        open.runningCount--;
        if (tracked.claim === undefined) this.#turns.reset(this.nowMs);
      }
    };
    const onCompleted = ({ job: { id } }: JobCompletion<Step>): void => {
      const job = this.#jobs.get(id)!;
      this.expect(job.end === 'other' && !job.isReported, () => `job ${id} is wrongly reported as completed`);
      job.isReported = true;
    };
    const worker = queue.work(handler, {
      concurrency: slots,
      ttl: 2,
      onCompleted,
      onFailed() {},
      onProblem: this.onProblem,
    });
    const open: OpenWorker = { actor, worker, runningCount: 0, changeCount: 0, changedMs: this.nowMs };
    this.#workers.add(open);
    const control = (isPaused: boolean, concurrency: number): void => {
      if (isPaused) worker.pause();
      else worker.resume();
      worker.concurrency = concurrency;
      open.changeCount++;
      open.changedMs = this.nowMs;
    };
    for (; this.phase === 'faults'; await this.think(actor, 8_000, () => this.phase !== 'faults'))
      if (this.#hasControls && chance(random, 30)) control(chance(random, 30), 1 + random.below(slots));
    if (this.#hasControls) control(false, slots);
    // A deep backlog would not drain within the recovery limit. A late request can add one.
    for (; ; await sleep(actor.clock, 500)) {
      if (this.#index.waitingCount > 2 * smallBacklog && open === this.#liveWorkers()[0])
        await this.attempt(queue.clear({ state: 'ready' }));
    }
  }

  async #handle(actor: Actor, job: ActiveJob<Step>, tracked: Tracked, jobMsMax: number): Promise<void> {
    const { random } = this;
    const { id, token, signal } = job;
    const claimedStep = tracked.claimedSteps.get(token);
    this.expect(job.data.step === claimedStep, () => `job ${id} starts at step ${job.data.step}, not ${claimedStep}`);
    if (this.#hasControls && chance(random, 15)) await this.#update(job);
    if (chance(random, 5)) this.disturb(actor);
    const isOver = (): boolean => this.phase !== 'faults' || signal.aborted;
    // The other workers stay free for the backlog.
    const isLong = chance(random, 10) && !this.#hasLongJob;
    if (isLong) {
      this.#hasLongJob = true;
      const untilMs = this.nowMs + pick(random, [500, 3_000, 20_000]);
      this.context.scheduler.after(untilMs - this.nowMs, () => (this.#hasLongJob = false));
      while (this.nowMs < untilMs && !isOver()) await sleep(actor.clock, 250);
    } else if (jobMsMax > 0) await this.rest(actor, jobMsMax);
    const isCanceled = signal.reason instanceof JobCanceledError;
    this.#aborted(isCanceled);
    this.expect(!isCanceled || tracked.end === 'canceled', () => `job ${id} is aborted, but was not canceled`);
    const failurePercent = actor.isBroken ? 100 : job.attempt === 1 ? 8 : 60;
    if (this.#hasControls && chance(random, failurePercent)) throw new Error('the handler failed');
  }

  async #update(job: ActiveJob<Step>): Promise<void> {
    const { id, token } = job;
    for (let i = this.random.below(2); i >= 0; i--) {
      const next = { step: job.data.step + 1, token };
      const [hasProgress, hasData] = await Promise.all([job.updateProgress(next), job.updateData(next)]);
      const wasStored = (group: string): boolean =>
        this.history
          .valuesSince(`${queuePrefix}${group}/${id}`, token)
          .some((text) => text?.includes(JSON.stringify(next)));
      this.expect(!hasProgress || wasStored('progress'), () => `the progress of job ${id} was not stored`);
      this.expect(!hasData || wasStored('job'), () => `the data of job ${id} was not stored`);
      if (!hasData) return;
    }
  }

  /** A ready job must not wait while a worker has a free slot and starts nothing. */
  #expectStart(): void {
    const [key] = this.#ready.keys();
    for (const open of key === undefined ? [] : this.#liveWorkers()) {
      const { worker, changeCount } = open;
      if (worker.isPaused || open.runningCount >= worker.concurrency) continue;
      const isDone = (): boolean =>
        !this.#ready.has(key!) || open.changeCount > changeCount || !this.#liveWorkers().includes(open);
      this.expectWithin(3 * promptMs, isDone, `giving a job to ${open.actor.id}`);
    }
  }

  #liveWorkers(): OpenWorker[] {
    return [...this.#workers].filter(({ actor }) => actor.process.alive && !actor.isClosing());
  }

  #applied(change: KeyChange, together: readonly KeyChange[]): void {
    const { key, value, previous } = change;
    const [, , group, name = '', kind, canceledId = ''] = key.split('/');
    if (group === 'ready') this.#indexChanged(change, together);
    else if (group === 'active' && !(change.value && change.previous)) this.#claimChanged(change, kind!);
    else if (group === 'job') this.#recordChanged(change, name, together);
    else if (group === 'dead') this.#deadChanged(change);
    else if (group === 'progress' && value !== undefined)
      this.#checkUpdate(name, JSON.parse(value), JSON.parse(previous?.value ?? '{}'));
    else if (group === 'inbox' && kind === 'offer') {
      this.#revoked(value === '');
      this.#revocation(value === '' && !this.#isStalled);
    } else if (group === 'inbox' && value !== undefined) {
      const { running } = this.#jobs.get(canceledId)!;
      const isAborted = (): boolean => [...running].every(({ signal }) => signal.aborted);
      // The attempts of a process that has exited never end.
      if (running.size === 1 && this.#workers.size === this.#liveWorkers().length)
        this.expectWithin(promptMs, isAborted, `aborting job ${canceledId}`);
      this.expectWithin(4 * promptMs, () => !this.history.live.has(key), `deleting ${key}`);
    } else if (group === 'worker') {
      this.#tookOver(termOf(value) > termOf(previous?.value));
      this.#takeover(termOf(value) > termOf(previous?.value) && !this.#isStalled);
      // A new coordinator starts a new count.
      for (const entry of this.#ready.values()) entry.overtakes = 0;
    }
  }

  #indexChanged({ key, value, revision }: KeyChange, together: readonly KeyChange[]): void {
    if (value !== undefined) {
      this.#ready.set(key, { revision, overtakes: 0 });
      return;
    }
    const claimed = this.#ready.get(key)!;
    this.#ready.delete(key);
    if (this.calm === undefined || !together.some((other) => other.key.includes('/active/') && other.value)) return;
    const priorityPrefix = key.slice(0, key.indexOf('-'));
    const limit = overtakesPerSlotMax * this.#slots.reduce((sum, slots) => sum + slots);
    for (const [earlier, entry] of this.#ready) {
      if (earlier > key || !earlier.startsWith(priorityPrefix) || entry.revision > claimed.revision) continue;
      if (!this.calm.isUndisturbedSince(this.nowMs - promptMs)) entry.overtakes = 0;
      const isRemoved = !this.history.live.has(earlier);
      this.expect(isRemoved || ++entry.overtakes < limit, () => `${earlier} was overtaken by ${limit} later jobs`);
    }
  }

  #claimChanged(change: KeyChange, id: string): void {
    const { live } = this.history;
    const job = this.#jobs.get(id)!;
    if (change.value === undefined) {
      job.claim = undefined;
      this.expect(!live.has(`${queuePrefix}progress/${id}`), () => `the progress of job ${id} outlives its claim`);
      return;
    }
    job.claim = change;
    job.claimedSteps.set(change.createRevision, dataOf<Step>(live.get(`${queuePrefix}job/${id}`)!).step);
  }

  #recordChanged(change: KeyChange, id: string, together: readonly KeyChange[]): void {
    const job = this.#jobs.get(id)!;
    const { value, previous } = change;
    if (previous === undefined) return;
    const dead = together.find(({ key }) => key === `${queuePrefix}dead/${id}`);
    if (value === undefined) {
      const ownKeys = together.filter(({ key }) => key.endsWith(`/${id}`));
      const claim = ownKeys.find(({ key }) => key.includes('/active/'))?.previous;
      job.end = ownKeys.some(({ key, value: put }) => key.includes('/cancel/') && put === '') ? 'canceled' : 'other';
      const isExplained =
        claim === undefined || dead !== undefined || job.isCanceling || job.handled.has(claim.createRevision);
      if (claim !== undefined && dead === undefined) this.context.tally('dispatched jobs');
      this.expect(isExplained, () => `job ${id} was deleted while it was running`);
    }
    if (value === undefined && dead === undefined) return;
    const [before, after] = [dataOf<Step>(previous), dataOf<Step | undefined>(dead ?? change)];
    if (after !== undefined && JSON.stringify(after) !== JSON.stringify(before)) this.#checkUpdate(id, after, before);
  }

  #checkUpdate(id: string, next: Step, previous: Partial<Step>): void {
    const token = this.#jobs.get(id)!.claim?.createRevision;
    const isRight = next.token === token && next.step >= (previous.step ?? 0);
    this.expect(isRight, () => `job ${id} with the token ${token} was updated to ${JSON.stringify(next)}`);
  }

  #deadChanged({ key, value }: KeyChange): void {
    const dead = this.history.under(`${queuePrefix}dead/`);
    if (value === undefined) {
      const isRight = this.#hasControls && dead.length >= this.#keepDeadCount;
      this.expect(isRight, () => `${key} was deleted, which leaves only ${dead.length} dead jobs`);
    } else if (this.#hasControls) {
      const isTrimmed = (): boolean =>
        dead.filter((one) => this.history.live.has(one.key)).length <= this.#keepDeadCount;
      this.expectWithin(1_000 + 2 * promptMs, isTrimmed, 'deleting the oldest dead jobs');
    }
  }
}

function termOf(registration: string | undefined): number {
  return JSON.parse(registration || '{}').term ?? 0;
}
