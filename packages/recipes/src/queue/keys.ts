/**
 * The key layout of a queue. It also runs in browsers, so it uses no Node.js API. All keys are
 * under `queue/NAME/`, so that one permission covers them:
 *
 * - `job/ID`: the record of a job that is waiting or active.
 * - `ready/RANK-TIME-ID`, `delayed/TIME-RANK-ID`: indexes of the waiting jobs, in processing order.
 * - `active/WORKER/ID`: a worker's claim on a job.
 * - `dead/ID`: the record of a job that has used up its attempts, in place of `job/ID`.
 * - `completed/ORDER-ID`: the record of a completed job, if the queue keeps them. Newest first.
 * - `last-completed/ID`: the ORDER of the latest such record with this id.
 * - `worker/WORKER`: a live worker, attached to its lease.
 * - `inbox/WORKER/offer`: the index keys that a worker should claim next.
 * - `inbox/WORKER/cancel/ID`: tells a worker that its active job was canceled.
 * - `progress/ID`: the progress that the running attempt of a job has reported.
 * - `held/ID`: marks a job that a live worker claimed while the store was full.
 * - `cleared/ID`: tells a live worker that its active job was deleted and not completed.
 * - `result/ID`: the stored result of a completed job, until the id is used again.
 * - `expiry/TIME-NAME`: deleted after TIME, along with the result of the job that its value names.
 * - `paused`: exists while the queue is paused.
 */

/** The state of a job. `ready` and `delayed` jobs are waiting for a worker. */
export type JobState = 'ready' | 'delayed' | 'active' | 'dead';

export type WaitingState = 'ready' | 'delayed';

/** The contents of a key in the index of ready or delayed jobs. */
export interface IndexEntry {
  readonly state: WaitingState;
  readonly priority: number;
  /** When the job was added or becomes due, in microseconds since the Unix epoch. */
  readonly atMicros: number;
  readonly id: string;
}

/** An index entry and its key. */
export interface KeyedEntry extends IndexEntry {
  readonly key: string;
}

/** The contents of a key under `completed/`. */
export interface CompletedEntry {
  readonly id: string;
  /** When the job completed, in milliseconds since the Unix epoch. */
  readonly finishedAtMs: number;
}

/** The prefix of all queues. The name of a queue is the next path segment. */
export const queuesPrefix = 'queue/';
export const jobStates: readonly JobState[] = ['ready', 'delayed', 'active', 'dead'];
/** Matches the ORDER that follows `completed/` in a key, and captures its time. */
export const completedSuffix: RegExp = /^(\d{16})-\d{16}-/;
/** Highest job priority. The lowest is its negative. */
export const priorityMax = 4_999;
/** A time in the year 2255. Later times are capped, because keys sort by a 16-digit time. */
export const timeMicrosMax = 9e15;

const timeDigits = 16;
const rankDigits = 4;
/** Version 0.9.0 did not cap times, so they can be longer or have an exponent. */
const orderPatterns = {
  ready: /^(?<rank>\d{4})-(?<time>[\d.e+]+|0*Infinity)-/,
  delayed: /^(?<time>[\d.e+]+|0*Infinity)-(?<rank>\d{4})-/,
};

export class QueueKeys {
  readonly name: string;
  readonly prefix: string;
  readonly paused: string;

  /** `name` must not contain a slash. */
  constructor(name: string) {
    this.name = name;
    this.prefix = `${queuesPrefix}${name}/`;
    this.paused = `${this.prefix}paused`;
  }

  /** Returns the prefix of one group of keys. */
  list(group: JobState | 'completed' | 'job' | 'worker' | 'inbox' | 'expiry'): string {
    return `${this.prefix}${group}/`;
  }

  job(id: string): string {
    return `${this.list('job')}${id}`;
  }

  dead(id: string): string {
    return `${this.list('dead')}${id}`;
  }

  /** `order` is the result of {@link completedOrder}. */
  completed(order: string, id: string): string {
    return `${this.list('completed')}${order}-${id}`;
  }

  lastCompleted(id: string): string {
    return `${this.prefix}last-completed/${id}`;
  }

  worker(worker: string): string {
    return `${this.list('worker')}${worker}`;
  }

  active(worker: string, id: string): string {
    return `${this.list('active')}${worker}/${id}`;
  }

  /** Returns the prefix of the keys that are addressed to a worker. */
  inbox(worker: string): string {
    return `${this.list('inbox')}${worker}/`;
  }

  offer(worker: string): string {
    return `${this.inbox(worker)}offer`;
  }

  canceled(worker: string, id: string): string {
    return `${this.inbox(worker)}cancel/${id}`;
  }

  progress(id: string): string {
    return `${this.prefix}progress/${id}`;
  }

  held(id: string): string {
    return `${this.prefix}held/${id}`;
  }

  cleared(id: string): string {
    return `${this.prefix}cleared/${id}`;
  }

  result(id: string): string {
    return `${this.prefix}result/${id}`;
  }

  expiry(atMs: number, name: string): string {
    return `${this.list('expiry')}${sortableTime(atMs * 1_000)}-${name}`;
  }

  /** Returns the index key of a waiting job. Ready jobs sort by priority, delayed jobs by time. */
  index({ state, priority, atMicros, id }: IndexEntry): string {
    const time = sortableTime(atMicros);
    const rank = String(priorityMax - priority).padStart(rankDigits, '0');
    return `${this.list(state)}${state === 'ready' ? `${rank}-${time}` : `${time}-${rank}`}-${id}`;
  }

  /** Returns undefined for a key that is not an index key of this queue. */
  parseIndex(key: string): IndexEntry | undefined {
    const state = key.startsWith(this.list('ready')) ? 'ready' : 'delayed';
    const prefix = this.list(state);
    const match = key.startsWith(prefix) ? orderPatterns[state].exec(key.slice(prefix.length)) : null;
    if (match === null) return undefined;
    const { rank, time } = match.groups!;
    const atMicros = Number(time) <= timeMicrosMax ? Number(time) : timeMicrosMax;
    return { state, priority: priorityMax - Number(rank), atMicros, id: key.slice(prefix.length + match[0].length) };
  }

  /**
   * Returns the keys under which a job may be indexed, given the `place` in its record. Workers
   * promote due jobs to the ready index without rewriting their records.
   */
  indexKeys(place: string): string[] {
    const entry = this.parseIndex(place);
    if (entry === undefined) return [];
    return entry.state === 'ready' ? [place] : [place, this.index({ ...entry, state: 'ready' })];
  }

  /** Splits a key under `completed/`. An invalid one counts as very old. */
  parseCompleted(key: string): CompletedEntry {
    const rest = key.slice(this.list('completed').length);
    const [order = '', time = timeMicrosMax] = completedSuffix.exec(rest) ?? [];
    return { id: rest.slice(order.length), finishedAtMs: timeMicrosMax - Number(time) };
  }

  /** Splits a key under `inbox/`. An offer has no `canceledId`. */
  parseInbox(key: string): { readonly worker: string; readonly canceledId: string | undefined } {
    const [worker = '', kind, ...id] = key.slice(this.list('inbox').length).split('/');
    return { worker, canceledId: kind === 'cancel' ? id.join('/') : undefined };
  }

  /** Splits a key under `active/`. */
  parseActive(key: string): { readonly worker: string; readonly id: string } {
    const rest = key.slice(this.list('active').length);
    const slash = rest.indexOf('/');
    return { worker: rest.slice(0, Math.max(slash, 0)), id: rest.slice(slash + 1) };
  }
}

/** Derives the number of active jobs from key counts. Claims in a full store have no active key. */
export function activeCount(keys: Readonly<Record<'job' | 'ready' | 'delayed' | 'active', number>>): number {
  return Math.max(keys.active, keys.job - keys.ready - keys.delayed);
}

/** Sorts later completions first. The fencing token orders those of one millisecond. */
export function completedOrder(finishedAtMs: number, token: number): string {
  return [finishedAtMs, token].map((value) => sortableTime(timeMicrosMax - Math.floor(value))).join('-');
}

function sortableTime(micros: number): string {
  return String(Math.min(Math.round(micros), timeMicrosMax)).padStart(timeDigits, '0');
}
