/** The state of a queue according to its keys, and the invariants between them. */
import type { KeyChange, KeyHistory } from './key-history.ts';

export const queuePrefix = 'queue/q/';

/** The keys that refer to a job: its record, its index entry, its claim and its dead letter. */
const jobKey = /^queue\/q\/(?:(job|dead)\/|(ready|delayed)\/\d+-\d+-|(active)\/[^/]+\/)(.+)$/;

export class QueueIndex {
  /** The counts after each revision, in the format of {@link describeCounts}. */
  readonly counts: string[] = [describeCounts(0, 0, 0)];
  waitingCount = 0;
  readonly #history: KeyHistory;
  /** The kinds of keys that each job has. */
  readonly #kinds = new Map<string, string[]>();
  /** The number of keys of each kind. */
  readonly #counts = new Map<string, number>();

  constructor(history: KeyHistory) {
    this.#history = history;
  }

  /** Takes the changes of one revision. Returns the invariant that they violate, if any. */
  apply(changes: readonly KeyChange[]): string | undefined {
    const changed = new Set<string>();
    for (const { key, value, previous } of changes) {
      const [, record, index, claim, id] = jobKey.exec(key) ?? [];
      if (id === undefined || (value !== undefined && previous !== undefined)) continue;
      if (claim !== undefined && value !== undefined && isPaused(this.#history))
        return `job ${id} was claimed in a paused queue`;
      const kind = (record ?? index ?? claim)!;
      const kinds = this.#kinds.get(id) ?? [];
      this.#kinds.set(id, value === undefined ? kinds.toSpliced(kinds.indexOf(kind), 1) : [...kinds, kind].sort());
      this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + (value === undefined ? -1 : 1));
      changed.add(id);
    }
    const count = (kind: string): number => this.#counts.get(kind) ?? 0;
    this.waitingCount = count('ready') + count('delayed');
    this.counts.push(describeCounts(this.waitingCount, count('active'), count('dead')));
    const valid = ['', 'dead', 'job,ready', 'delayed,job', 'active,job'];
    const broken = [...changed].find((id) => !valid.includes(this.#kinds.get(id)!.join()));
    return broken && `job ${broken} has the keys ${this.#kinds.get(broken)}`;
  }
}

export function isPaused({ live }: KeyHistory): boolean {
  return live.has(`${queuePrefix}paused`);
}

/** Returns the data in the record or the dead letter of a job. */
export function dataOf<Data = string>({ value }: KeyChange): Data {
  return (JSON.parse(value!) as { data: Data }).data;
}

export function describeCounts(waiting: number, active: number, dead: number): string {
  return `${waiting} waiting, ${active} active and ${dead} dead jobs`;
}
