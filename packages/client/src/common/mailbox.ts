/**
 * An async queue between a non-blocking producer and one reader. It is unbounded: the producer
 * applies backpressure based on {@link Mailbox.length} or {@link MailboxOptions.onTake}.
 */
import { Fifo } from '@quorate/base';
import { failedCall } from './caller-stack.ts';

/**
 * An async iterator for a single `for await` loop. It replaces an `AsyncIterableIterator` with a
 * return type of `undefined`, which requires TypeScript 5.6.
 */
export interface AsyncReader<T> {
  /** Waits for the next item. */
  next(): Promise<IteratorResult<T, undefined>>;
  /** Called when a `for await` loop is left early. */
  return?(): Promise<IteratorResult<T, undefined>>;
  /** Returns the iterator itself, for `for await`. */
  [Symbol.asyncIterator](): this;
}

export interface MailboxOptions<T> {
  /** Called when the reader receives an item. */
  readonly onTake?: (item: T) => void;
  /** Called at most once, when the reader stops early. Not called if the producer ended first. */
  readonly onLeave?: () => void;
}

type End = { readonly failed: false } | { readonly failed: true; readonly error: unknown };

type Waiter<T> = (result: IteratorResult<T, undefined> | Promise<never>) => void;

/** Yields items in order, then ends or throws the failure once. */
export class Mailbox<T> implements AsyncReader<T> {
  readonly #options: MailboxOptions<T>;
  #items = new Fifo<T>();
  readonly #waiters: Waiter<T>[] = [];
  #end: End | undefined;

  constructor(options: MailboxOptions<T> = {}) {
    this.#options = options;
  }

  /** Number of buffered items. */
  get length(): number {
    return this.#items.length;
  }

  /** True once the mailbox accepts no more items. */
  get hasEnded(): boolean {
    return this.#end !== undefined;
  }

  /** Adds an item, unless the mailbox has ended. */
  push(item: T): void {
    if (this.#end !== undefined) return;
    const waiter = this.#waiters.shift();
    if (waiter === undefined) {
      this.#items.push(item);
      return;
    }
    waiter({ done: false, value: item });
    this.#options.onTake?.(item);
  }

  /** Ends the iteration after the buffered items. */
  end(): void {
    this.#finish({ failed: false });
  }

  /** Throws the error to the reader after the buffered items. */
  fail(error: unknown): void {
    this.#finish({ failed: true, error });
  }

  /** Drops the buffered items and throws the error to the reader. */
  abort(error: unknown): void {
    this.#clear();
    this.#finish({ failed: true, error });
  }

  /** Drops the buffered items and ends the iteration. */
  drop(): void {
    this.#clear();
    this.#finish({ failed: false });
  }

  /** Drops the oldest item, if there is one. */
  dropOldest(): void {
    this.#items.shift();
  }

  next(): Promise<IteratorResult<T, undefined>> {
    const value = this.#items.shift();
    if (value !== undefined) {
      this.#options.onTake?.(value);
      return Promise.resolve({ done: false, value });
    }
    const end = this.#end;
    if (end === undefined) return new Promise((resolve) => this.#waiters.push(resolve));
    this.#end = { failed: false };
    return end.failed ? failedCall(end.error) : Promise.resolve({ done: true, value: undefined });
  }

  /** Called when a `for await` loop is left early. */
  return(): Promise<IteratorResult<T, undefined>> {
    const left = this.#end === undefined;
    this.drop();
    if (left) this.#options.onLeave?.();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #clear(): void {
    this.#items = new Fifo();
  }

  #finish(end: End): void {
    if (this.#end !== undefined) return;
    const [first, ...others] = this.#waiters.splice(0);
    // A failure is reported once: to the waiting reader, or at the next read.
    this.#end = first === undefined ? end : { failed: false };
    if (end.failed) first?.(failedCall(end.error));
    else first?.({ done: true, value: undefined });
    for (const waiter of others) waiter({ done: true, value: undefined });
  }
}
