/**
 * Runs the steps of a read on a pinned view, interleaved with other work. It owns the pin, and ends
 * the read if its call is canceled or the store is replaced.
 */
import type { PinnedRead, Store } from '@quorate/mvcc';
import { KvError } from '@quorate/proto';
import type { ServerCall } from '@quorate/rpc';
import type { SliceQueue } from '../common/slice-queue.ts';
import type { StateMachine } from '../state/state-machine.ts';

/** The call that a read serves. Reads from within the member have none of these fields. */
export type ReadCall = Partial<Pick<ServerCall, 'cancelled' | 'peer' | 'memory' | 'onCancel' | 'metadata'>>;

/** Suspends a read until `resume` is called, at most once. */
export type Wait = (resume: () => void) => void;

/** The steps of a read. A bare `yield` ends a slice, and the next one runs in a later turn. */
// biome-ignore lint/suspicious/noConfusingVoidType: it includes `Steps`, which yield void.
export type ReadSteps<Result> = Generator<Wait | void, Result, undefined>;

export class SlicedRead {
  readonly store: Store;
  readonly view: PinnedRead;
  readonly call: ReadCall | undefined;
  readonly #state: () => StateMachine;
  readonly #slices: SliceQueue;

  /** Pins the current revision, until {@link run} ends. */
  constructor(state: () => StateMachine, slices: SliceQueue, call: ReadCall | undefined) {
    this.store = state().store;
    this.view = this.store.pin();
    this.call = call;
    this.#state = state;
    this.#slices = slices;
  }

  /** Runs the first slice immediately, so that short reads never wait for long ones. */
  run(steps: ReadSteps<void>, reply: { fail(error: unknown): void }): void {
    const resume = (): void => {
      try {
        this.checkActive();
        const { done, value: wait } = steps.next();
        if (done === true) this.view.release();
        else if (wait === undefined) this.#slices.add(resume);
        else wait(resume);
      } catch (error) {
        this.view.release();
        reply.fail(error);
      }
    };
    resume();
  }

  /** Throws KvError if the call was canceled, or the member stopped or installed a snapshot. */
  checkActive(): void {
    if (this.call?.cancelled === true) throw new KvError('requestCanceled');
    if (this.#state().store !== this.store) throw new KvError('leaderChanged');
  }
}
