/**
 * Lets transactions that met a conflict run one after the other. Run all at once again, one of them
 * succeeds and the others run once more: n transactions of one key take n²/2 runs. One after the
 * other they take two runs each. Only speed depends on it: the reads of a transaction are checked
 * when it commits, whatever else runs.
 */
import { type Clock, Deferred, type Key, unlessAborted } from '@quorate/base';
import type { Space } from './space.ts';
import { type GuardedWrite, StarvationGuard } from './starvation-guard.ts';

/**
 * Milliseconds after which the next one goes, although this one is not through. It may be waiting
 * for the next one: its function may run a transaction of its own.
 */
const turnMsMax = 1_000;

/** A turn that has come. */
export interface Turn {
  /** Whether others went before, who have probably changed the keys. */
  readonly hasWaited: boolean;
  /** Lets the next one go. */
  end(): void;
}

/** The queues of one client, one for each key. */
export class Turns {
  /** For each key with a queue, resolves when its last transaction has finished. */
  readonly #queues: Map<Key, Promise<void>>;
  readonly #prefix: Key;
  readonly #guard: StarvationGuard;

  constructor(
    queues: Map<Key, Promise<void>> = new Map(),
    prefix: Key = '',
    guard: StarvationGuard = new StarvationGuard(),
  ) {
    this.#queues = queues;
    this.#prefix = prefix;
    this.#guard = guard;
  }

  /** The same queues for callers whose keys lack `prefix`. */
  under(prefix: Key): Turns {
    return new Turns(this.#queues, this.#prefix + prefix, this.#guard);
  }

  /** Starts a write of `key` that takes turns with the writers in other processes. */
  guard(space: Space, key: Key): GuardedWrite {
    return this.#guard.begin(space, this.#prefix + key);
  }

  /** Waits behind all that are queued for one of the keys. Rejects with the signal's reason. */
  async take(keys: Iterable<Key>, { clock, signal }: { clock: Clock; signal: AbortSignal }): Promise<Turn> {
    signal.throwIfAborted();
    const names = Array.from(keys, (key) => this.#prefix + key);
    const before = names.flatMap((name) => this.#queues.get(name) ?? []);
    const over = new Deferred<void>();
    for (const name of names) this.#queues.set(name, over.promise);
    const end = (): void => {
      for (const name of names) if (this.#queues.get(name) === over.promise) this.#queues.delete(name);
      over.resolve();
    };
    const come = Promise.all(before);
    try {
      if (before.length > 0) await unlessAborted(come, signal);
    } catch (error) {
      // Callers behind this one still wait for those before it.
      void come.then(end);
      throw error;
    }
    const timer = clock.after(turnMsMax, end);
    return {
      hasWaited: before.length > 0,
      end: () => {
        timer.cancel();
        end();
      },
    };
  }
}
