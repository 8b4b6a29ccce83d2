/** Watches the role keys of other standby groups to track where they are active. */
import type { Space } from '@quorate/client';
import { LiveRange } from '@quorate/client/internal';
import { GroupKeys } from './keys.ts';
import type { NeighborRole, Neighbors } from './placement.ts';
import { readActive } from './records.ts';

interface NeighborWatchOptions {
  /** Stops all watches. */
  readonly signal: AbortSignal;
  readonly onChange: () => void;
  /** Receives the current error, and undefined after recovery. */
  readonly onProblem: (problem: unknown) => void;
}

const readTimeoutMs = 5_000;
const progressIntervalMs = 3_000;

export class NeighborWatch {
  /** Active roles of the watched groups that have been read so far. */
  readonly neighbors: Neighbors;
  readonly #known = new Map<string, readonly NeighborRole[]>();
  readonly #space: Space;
  readonly #options: NeighborWatchOptions;
  readonly #followed = new Map<string, AbortController>();

  constructor(space: Space, options: NeighborWatchOptions) {
    this.#space = space;
    this.#options = options;
    this.neighbors = this.#known;
    options.signal.addEventListener('abort', () => this.follow([]), { once: true });
  }

  /** Replaces the set of watched groups. */
  follow(groups: readonly string[]): void {
    for (const [group, stop] of [...this.#followed]) {
      if (groups.includes(group)) continue;
      stop.abort();
      this.#followed.delete(group);
      this.#known.delete(group);
    }
    for (const group of groups) if (!this.#followed.has(group)) this.#begin(group);
  }

  #begin(group: string): void {
    const { onChange, onProblem, signal: over } = this.#options;
    if (over.aborted) return;
    const stop = new AbortController();
    this.#followed.set(group, stop);
    const roles = new Map<string, NeighborRole>();
    const copy = {
      put: ({ key, value }: { readonly key: Buffer; readonly value: Buffer }): void => {
        const { name, phase } = readActive(value);
        roles.set(key.toString(), { machine: name, phase });
      },
      delete: (key: string): void => void roles.delete(key),
      complete: (): void => {
        if (stop.signal.aborted) return;
        this.#known.set(group, [...roles.values()]);
        onChange();
      },
    };
    const prefix = Buffer.from(new GroupKeys(group).roles);
    const { signal } = stop;
    void new LiveRange(this.#space, copy, { prefix, signal, onProblem, readTimeoutMs, progressIntervalMs }).follow();
  }
}
