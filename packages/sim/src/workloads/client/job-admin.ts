/**
 * Operators who inspect, retry, remove and pause the jobs of a queue while workers run them. IDs
 * are reused. Each job is always in exactly one state, and every result matches the history.
 */
import { type JobState, Queue } from '@quorate/recipes/queue';
import { chance, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload } from './client-workload.ts';
import { dataOf, isPaused, queuePrefix } from './queue-index.ts';

interface JobSnapshot {
  readonly state: JobState;
  readonly data: string;
  /** Changes with every write to one of the job's keys. */
  readonly revision: number;
}

/** The jobs at one revision, by ID. */
type Jobs = ReadonlyMap<string, JobSnapshot>;

const ids = ['a', 'b', 'c', 'd'];
const states: readonly JobState[] = ['ready', 'delayed', 'active', 'dead'];

export class Operators extends ClientWorkload {
  protected override readonly endsLeases = false;
  /** The jobs after each revision that changed the queue. */
  readonly #snapshots: Jobs[] = [new Map()];
  /** The data of the jobs whose handler has returned. */
  readonly #handled = new Set<string>();
  readonly #retried = this.sometimes('a dead job is retried', 5);
  readonly #removed = this.sometimes('a job is removed', 10);

  start(): void {
    this.history.onRevision(() => this.#record());
    this.spawn('operator', 2, (actor) => {
      const queue = new Queue<string>(actor.space, 'q');
      this.repeat(actor, 'adding jobs', () => this.#add(actor, queue), 2_000);
      this.repeat(actor, 'changing jobs', () => this.#change(actor, queue), 1_000);
      this.repeat(actor, 'inspecting jobs', () => this.#inspect(actor, queue));
      return this.#work(actor, queue);
    });
  }

  protected override missing(): string | undefined {
    const [open] = [...this.#snapshots.at(-1)!].find(([, { state }]) => state !== 'dead') ?? [];
    return this.phase === 'stopped' ? open && `job ${open} to complete` : undefined;
  }

  async #work(actor: Actor, queue: Queue<string>): Promise<void> {
    const handler = async ({ data }: { data: string }): Promise<void> => {
      await this.rest(actor, 500);
      if (chance(this.random, 60)) throw new Error('the handler failed');
      this.#handled.add(data);
    };
    queue.work(handler, { ttl: 2, onFailed() {}, onProblem: this.onProblem });
    // A pause with an unknown outcome can take effect at any later time.
    for (; ; await this.rest(actor, 3_000)) {
      if (isPaused(this.history)) await this.attempt(queue.resume());
    }
  }

  async #add(actor: Actor, queue: Queue<string>): Promise<void> {
    const { random } = this;
    const added = new Map(ids.filter(() => chance(random, 40)).map((id) => [this.newId(actor), id]));
    const options = { attempts: 1 + random.below(2), backoffMs: 200, delayMs: pick(random, [0, 0, 50, 1_000]) };
    const since = this.#observe();
    const optionsFor = (data: string): { id: string } => ({ id: added.get(data)! });
    await queue.addAll(added.keys(), { ...options, ...this.limits(actor), optionsFor });
    const lost = [...added.values()].find((id) => since().every((jobs) => (jobs.get(id)?.state ?? 'dead') === 'dead'));
    this.expect(lost === undefined, () => `addAll() resolved without job ${lost}`);
  }

  async #change(actor: Actor, queue: Queue<string>): Promise<void> {
    const [id, limits, since] = [pick(this.random, ids), this.limits(actor), this.#observe()];
    const versions = (of = id): (JobSnapshot | undefined)[] => since().map((jobs) => jobs.get(of));
    const hasMoved = (of: string, from: readonly JobState[], to: JobState | undefined): boolean =>
      versions(of).some((job, i, all) => job?.state === to && from.includes(all[i - 1]?.state as JobState));
    const hasStayed = (of: string, state: JobState): boolean =>
      versions(of).every((job, _, [first]) => job?.state === state && job.revision === first!.revision);
    const kind = pick(this.random, ['retry', 'retry', 'retry', 'remove', 'remove', 'clear', 'pause'] as const);
    if (kind === 'retry') {
      const isRetried = await queue.retry(id, limits);
      const isRight = isRetried ? hasMoved(id, ['dead'], 'ready') : !hasStayed(id, 'dead');
      this.expect(isRight, () => `retry() returned ${isRetried} for job ${id}`);
      this.#retried(isRetried);
    } else if (kind === 'remove') {
      const isRemoved = await queue.remove(id, limits);
      const isRight = isRemoved
        ? hasMoved(id, ['ready', 'delayed', 'dead'], undefined)
        : versions().some((job) => job === undefined || job.state === 'active');
      const seen = versions().map((job) => job?.state);
      this.expect(isRight, () => `remove() returned ${isRemoved} for job ${id}, which was ${seen}`);
      this.#removed(isRemoved);
    } else if (kind === 'clear') {
      const state = pick(this.random, ['ready', 'delayed', 'dead'] as const);
      const count = await queue.clear({ ...limits, state });
      const isRight =
        !ids.some((one) => hasStayed(one, state)) &&
        (count === 0 || ids.some((one) => hasMoved(one, [state], undefined)));
      this.expect(isRight, () => `clear() returned ${count} for the ${state} jobs`);
    } else if (this.phase === 'faults') await queue.pause(limits);
  }

  async #inspect(actor: Actor, queue: Queue<string>): Promise<void> {
    const [limits, since] = [this.limits(actor), this.#observe()];
    const kind = pick(this.random, ['get', 'counts', 'list'] as const);
    if (kind === 'get') {
      const id = pick(this.random, ids);
      const job = await queue.get(id, limits);
      const isRight = since().some((jobs) => jobs.get(id)?.state === job?.state && jobs.get(id)?.data === job?.data);
      this.expect(isRight, () => `get() returned job ${id} as ${job?.state}, with the data ${job?.data}`);
    } else if (kind === 'counts') {
      const counts = await queue.counts(limits);
      const matches = (jobs: Jobs): boolean =>
        states.every((state) => counts[state] === [...jobs.values()].filter((job) => job.state === state).length);
      this.expect(since().some(matches), () => `counts() returned ${JSON.stringify(counts)}`);
    } else {
      const state = pick(this.random, states);
      const listed = new Set<string>();
      for await (const { id } of queue.list(state, limits)) listed.add(id);
      for (const id of ids) {
        const versions = since().map((jobs) => jobs.get(id));
        const isRight = listed.has(id)
          ? versions.some((job) => job?.state === state)
          : versions.some((job) => job?.state !== state || job.revision !== versions[0]!.revision);
        this.expect(isRight, () => `list() returned [${[...listed]}] as the ${state} jobs, which is wrong for ${id}`);
      }
    }
  }

  /** Returns a function that lists the snapshots from now until it is called. */
  #observe(): () => Jobs[] {
    const first = this.#snapshots.length - 1;
    return () => this.#snapshots.slice(first);
  }

  #record(): void {
    const before = this.#snapshots.at(-1)!;
    const jobs = new Map<string, JobSnapshot>();
    for (const id of ids) {
      const job = this.#read(id);
      const previous = before.get(id);
      if (job !== undefined) jobs.set(id, job);
      const isClaimed = job?.state === 'active' && previous?.state !== 'active';
      this.expect(!isClaimed || !isPaused(this.history), () => `job ${id} was claimed while the queue was paused`);
      const isLost = job === undefined && previous?.state === 'active' && !this.#handled.has(previous.data);
      this.expect(!isLost, () => `job ${id} was deleted while it was active`);
      const isReplaced = job !== undefined && previous !== undefined && job.data !== previous.data;
      const mayBeReplaced = previous?.state === 'dead' && (job?.state === 'ready' || job?.state === 'delayed');
      this.expect(!isReplaced || mayBeReplaced, () => `job ${id} was replaced by another one with its ID`);
    }
    this.#snapshots.push(jobs);
  }

  /** A job has a record and one key in an index, or only a key under `dead/`. */
  #read(id: string): JobSnapshot | undefined {
    const entries = states.flatMap((state) =>
      this.history
        .under(`${queuePrefix}${state}/`)
        .filter(({ key }) => key.endsWith(`/${id}`) || key.endsWith(`-${id}`))
        .map((change) => ({ state, change })),
    );
    const record = this.history.live.get(`${queuePrefix}job/${id}`);
    const [entry] = entries;
    const needsRecord = entry !== undefined && entry.state !== 'dead';
    const isIntact = entries.length <= 1 && needsRecord === (record !== undefined);
    this.expect(isIntact, () => `job ${id} has the keys ${[record?.key, ...entries.map(({ change }) => change.key)]}`);
    if (entry === undefined || !isIntact) return undefined;
    const data = dataOf(record ?? entry.change);
    return { state: entry.state, data, revision: Math.max(entry.change.revision, record?.revision ?? 0) };
  }
}
