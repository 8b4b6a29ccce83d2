/**
 * Makes the callers that share a lease use its key in a lock or an election one at a time. The
 * cluster cannot tell them apart, because the key is named after the lease.
 *
 * 1. A key has at most one turn. Only the caller with the turn enqueues the key, or withdraws it.
 * 2. Callers get the turn in the order of their calls. One that stops waiting sends no request.
 * 3. A holder's turn ends only once its release is recorded, its key is gone, or its session has
 *    ended. The next caller completes a recorded release first, so it gets a higher fencing token.
 */
import { acceptSignal } from '../common/check-options.ts';
import { Semaphore } from '../common/semaphore.ts';
import { scopeOfSpace } from '../space/op-origins.ts';
import type { Space } from '../space/space.ts';
import type { Contender } from './contender.ts';

/** The callers of one key. It is in the table while one of them has the turn or waits for it. */
interface Callers {
  readonly semaphore: Semaphore;
  count: number;
  holder: { readonly turn: Turn; readonly revision: number } | undefined;
}

/** One table per client or embedded member, because two stores can have a lease with the same id. */
const tables = new WeakMap<object, Map<string, Callers>>();

/** One caller's exclusive use of a key. */
export class Turn {
  readonly #done: AbortSignal;
  readonly #table: Map<string, Callers>;
  readonly #id: string;
  readonly #callers: Callers;
  #isOver = false;

  private constructor({ space, done }: Contender, key: Buffer) {
    this.#done = done;
    const { root } = scopeOfSpace(space);
    this.#table = tables.get(root) ?? new Map();
    tables.set(root, this.#table);
    this.#id = keyId(space, key);
    this.#callers = this.#table.get(this.#id) ?? { semaphore: new Semaphore(1), count: 0, holder: undefined };
    this.#table.set(this.#id, this.#callers);
    this.#callers.count++;
  }

  /** Returns the turn, or undefined if another caller has it. */
  static tryTake(session: Contender, key: Buffer): Turn | undefined {
    const turn = new Turn(session, key);
    if (turn.#callers.semaphore.tryAcquire()) return turn;
    turn.#leave();
    return undefined;
  }

  /** Waits for the turn. Rejects with the signal's reason. */
  static async take(session: Contender, key: Buffer, signal: AbortSignal): Promise<Turn> {
    const turn = new Turn(session, key);
    try {
      await turn.#callers.semaphore.acquire(signal);
    } catch (error) {
      turn.#leave();
      throw error;
    }
    // The end of a session both passes the turn on and aborts its waiters, which must not withdraw the holder's key.
    if (signal.aborted) turn.end();
    signal.throwIfAborted();
    return turn;
  }

  /** Returns the turn of the key's holder at `revision`, or a new one, unless another caller has it. */
  static resume(session: Contender, key: Buffer, revision: number): Turn | undefined {
    const holder = tables.get(scopeOfSpace(session.space).root)?.get(keyId(session.space, key))?.holder;
    return holder?.revision === revision ? holder.turn : Turn.tryTake(session, key)?.hold(revision);
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Records that the caller holds the key. The turn then ends with its session, which another one may replace. */
  hold(revision: number): this {
    if (this.#done.aborted) this.end();
    if (this.#isOver) return this;
    this.#callers.holder = { turn: this, revision };
    acceptSignal('signal', this.#done);
    this.#done.addEventListener('abort', this.end);
    return this;
  }

  /** Passes the turn to the next caller. Later calls do nothing. */
  readonly end = (): void => {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#done.removeEventListener('abort', this.end);
    this.#callers.holder = undefined;
    this.#callers.semaphore.release();
    this.#leave();
  };

  #leave(): void {
    if (--this.#callers.count === 0) this.#table.delete(this.#id);
  }
}

/** Identifies a key of the store, whichever namespace addresses it. */
export function keyId(space: Space, key: Buffer): string {
  return scopeOfSpace(space).prefix + key.toString('hex');
}
