/** A watch that yields individual events with decoded values. */
import { Fifo } from '@quorate/base';
import { EventEventType, type KeyValue } from '@quorate/proto';
import type { WatchEvent } from '../calls/api.ts';
import type { AsyncReader } from '../common/mailbox.ts';
import type { Watcher, WatchOptions } from '../watches/watch.ts';
import { InvalidValues } from './invalid-values.ts';
import { listedKey } from './listed-keys.ts';

/** A put or delete of a key. */
export interface ValueChange<Value> {
  readonly key: string;
  /** The new value, or undefined if the key was deleted. */
  readonly value: Value | undefined;
  /**
   * The store revision of the change, which other changes can share. To continue a watch, pass it as
   * `startRevision`, because the next revision would skip those that were not yet processed.
   */
  readonly revision: number;
}

/** Options of {@link Values.watch}. */
export interface ValueWatchOptions extends Pick<WatchOptions, 'startRevision' | 'signal'> {
  /** Matches only this exact key instead of treating it as a prefix. */
  readonly exact?: boolean;
  /**
   * Called with the error for a key or value that cannot be decoded, which is then skipped. Default:
   * emits a process warning.
   */
  readonly onInvalid?: (error: unknown) => void;
}

/**
 * A running watch of decoded values. Read it with one `for await` loop; leaving the loop cancels
 * it. It ends under the same conditions as a {@link Watcher}. After an abort, it yields the remaining
 * changes of the current revision, and then throws the signal's reason.
 */
export class ValueWatcher<Value> implements AsyncReader<ValueChange<Value>> {
  /** Resolves when the watch is established, so that no later change is missed. */
  readonly created: Promise<void>;
  readonly #watcher: Watcher;
  readonly #read: (kv: KeyValue) => Value;
  /** True if only one key is watched, which the caller knows even if it is not text. */
  readonly #isExact: boolean;
  readonly #invalid: InvalidValues;
  readonly #signal: AbortSignal | undefined;
  #changes = new Fifo<ValueChange<Value>>();
  /** Revision of the last change that the reader received. */
  #revision = 0;

  /** @internal Use {@link Values.watch}. */
  constructor(
    watcher: Watcher,
    read: (kv: KeyValue) => Value,
    { exact = false, onInvalid, signal }: ValueWatchOptions,
  ) {
    this.#isExact = exact;
    this.#signal = signal;
    this.#watcher = watcher;
    this.#read = read;
    this.#invalid = new InvalidValues(onInvalid);
    this.created = watcher.created.then(() => undefined);
    // The reader gets the same error.
    this.created.catch(() => undefined);
  }

  async next(): Promise<IteratorResult<ValueChange<Value>, undefined>> {
    for (;;) {
      const value = this.#changes.shift();
      if (value !== undefined) return this.#deliver(value);
      const update = await this.#watcher.next();
      if (update.done === true) return update;
      if (update.value.kind === 'events') for (const event of update.value.events) this.#take(event);
    }
  }

  /** Called when a `for await` loop is left early. */
  async return(): Promise<IteratorResult<ValueChange<Value>, undefined>> {
    this.cancel();
    return { done: true, value: undefined };
  }

  /** Cancels the watch. */
  cancel(): void {
    this.#watcher.cancel();
  }

  /** Cancels the watch at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.cancel();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** An abort takes effect only between revisions, because a reader resumes after the last one that it saw. */
  #deliver(value: ValueChange<Value>): IteratorResult<ValueChange<Value>, undefined> {
    if (this.#signal?.aborted && value.revision !== this.#revision) {
      this.#changes = new Fifo();
      this.cancel();
      throw this.#signal.reason;
    }
    this.#revision = value.revision;
    return { done: false, value };
  }

  #take({ type, kv }: WatchEvent): void {
    try {
      const key = this.#isExact ? kv.key.toString() : listedKey(kv);
      const value = type === EventEventType.DELETE ? undefined : this.#read(kv);
      this.#changes.push({ key, value, revision: kv.modRevision });
    } catch (error) {
      this.#invalid.report(error);
    }
  }
}
