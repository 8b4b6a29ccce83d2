/** Finds the workers that were passed over: idle while another got a second job, or its own retry. */
import type { KeyChange } from './key-history.ts';

interface WorkerState {
  slots: number;
  claimCount: number;
  /** When it last had a claim or an offer. */
  busyMs: number;
  /** When the job of its latest claim was enqueued. */
  enqueuedMs: number;
}

/** `hasChanged` returns true once something has happened that can explain it. */
export interface PassedOver {
  readonly what: string;
  hasChanged(): boolean;
}

export class Turns {
  /** Time for the coordinator to learn of a change. */
  readonly #settleMs: number;
  readonly #workers = new Map<string, WorkerState>();
  readonly #enqueuedMs = new WeakMap<KeyChange, number>();
  #resetMs = 0;

  constructor(settleMs: number) {
    this.#settleMs = settleMs;
  }

  /** Starts over after an event that can cost a worker its turn. */
  reset(nowMs: number): void {
    this.#resetMs = nowMs;
  }

  apply(change: KeyChange, together: readonly KeyChange[], nowMs: number): PassedOver[] {
    const [, , group, name = '', id] = change.key.split('/');
    const isPut = change.value !== undefined;
    if (group === 'ready' || group === 'delayed') {
      const isClaimed = together.some(
        ({ key }) => key.includes('/active/') && change.key.endsWith(`-${key.split('/')[4]}`),
      );
      if (isPut) this.#enqueuedMs.set(change, nowMs);
      else if (!isClaimed) this.reset(nowMs);
    }
    if (group !== 'worker' && group !== 'inbox' && group !== 'active') return [];
    const worker = this.#workers.get(name) ?? { slots: 0, claimCount: 0, busyMs: 0, enqueuedMs: 0 };
    this.#workers.set(name, worker);
    worker.busyMs = nowMs;
    if (group === 'worker') worker.slots = JSON.parse(change.value || '{}').slots ?? 0;
    if (group === 'worker' || change.value === '') this.reset(nowMs);
    // A rewritten active key confirms a claim.
    if (group !== 'active' || (isPut && change.previous !== undefined)) return [];
    worker.claimCount += isPut ? 1 : -1;
    if (!isPut) return [];
    const entry = together.find(({ key }) => /\/(ready|delayed)\//.test(key) && key.endsWith(`-${id}`))!.previous!;
    const enqueuedMs = this.#enqueuedMs.get(entry)!;
    const isOwnRetry = entry.value === name;
    const sinceMs = (isOwnRetry ? enqueuedMs : Math.min(enqueuedMs, worker.enqueuedMs)) - this.#settleMs;
    worker.enqueuedMs = enqueuedMs;
    const isQuiet = ({ busyMs }: WorkerState): boolean => Math.max(busyMs, this.#resetMs) < sinceMs;
    return [...this.#workers]
      .filter(([, other]) => other.slots > 0 && other.claimCount === 0 && isQuiet(other))
      .map(([idle, other]) => ({
        what: `giving a job to ${idle} after ${name} got ${isOwnRetry ? 'its own retry' : 'a second one'}`,
        hasChanged: () => !isQuiet(other),
      }));
  }
}
