/** Keeps the view of a standby group up to date. */
import type { Space } from '@quorate/client';
import { type KeyCopy, LiveRange } from '@quorate/client/internal';
import type { GroupKeys } from './keys.ts';
import { GroupView } from './view.ts';

export interface GroupWatchOptions {
  /** Stops the watch. */
  readonly signal: AbortSignal;
  readonly onChange: () => void;
  /** Receives the current error, and undefined after recovery. */
  readonly onProblem: (problem: unknown) => void;
}

const readTimeoutMs = 5_000;
/** Failover takes seconds, so a stalled watch must be detected as quickly. */
const progressIntervalMs = 3_000;

export class GroupWatch {
  readonly view: GroupView;
  #isOver = false;

  constructor(space: Space, keys: GroupKeys, { signal, onChange, onProblem }: GroupWatchOptions) {
    const view = new GroupView(keys);
    const { clock } = space;
    this.view = view;
    const copy: KeyCopy = {
      put: (kv) => view.put(kv, clock.nowMs()),
      delete: (key, revision) => view.delete(key, revision, clock.nowMs()),
      complete: (revision) => {
        view.revision = revision;
        view.loaded(clock.nowMs());
        onChange();
      },
    };
    const [prefix, end] = [Buffer.from(keys.prefix), Buffer.from(keys.end)];
    const range = new LiveRange(space, copy, { prefix, end, signal, onProblem, readTimeoutMs, progressIntervalMs });
    void range.follow().then(() => {
      this.#isOver = true;
      onChange();
    });
  }

  /** True once updates have stopped, because the client was closed or the signal was aborted. */
  get isOver(): boolean {
    return this.#isOver;
  }
}
