/**
 * Handles promises that cross from one simulated process to another. Real processes cannot share
 * one, so they come from in-memory fakes that are not services.
 */
import { promiseHooks } from 'node:v8';
import type { Scheduler } from '../scheduler.ts';
import { Patches } from './patches.ts';
import { type CurrentProcess, currentProcess, hasCrashed, outsideProcesses } from './process-context.ts';

type Settle = (value: unknown) => void;
type Executor = (resolve: Settle, reject: Settle) => void;

const NativePromise = Promise;

/** Returns its argument from `new`, so that a subclass adds its private fields to that object. */
class Identity {
  constructor(target: object) {
    // biome-ignore lint/correctness/noConstructorReturn: see above.
    return target;
  }
}

/** Records the creator of a promise. A WeakMap would be very slow with millions of promises. */
class CreatorTag extends Identity {
  readonly #creator: CurrentProcess;

  constructor(promise: object, creator: CurrentProcess) {
    super(promise);
    this.#creator = creator;
  }

  static creatorOf(promise: object): CurrentProcess | undefined {
    return #creator in promise ? promise.#creator : undefined;
  }
}

export class SharedPromises {
  /** The name of a crashed process that another process resumed through a shared promise. */
  resumedName: string | undefined;
  /** The first process that a crash or a pause kept from a result that another process gave it. */
  interruptedName: string | undefined;
  /** A process that settled a promise of another spawned process after its own crash or exit. */
  outlivedName: string | undefined;
  /** The first process that continued during a pause, because a promise of another one settled. */
  unpausedName: string | undefined;
  /**
   * The pending promises that processes other than their creator wait for, with those processes.
   */
  readonly #waiters = new Map<Promise<unknown>, Set<CurrentProcess>>();

  /** A crashed process that left a promise pending, for which a running process waits. */
  get awaitedName(): string | undefined {
    for (const [promise, waiters] of this.#waiters) {
      const creator = CreatorTag.creatorOf(promise)!;
      if (hasCrashed(creator) && [...waiters].some((waiter) => waiter.process.alive)) return creator.name;
    }
    return undefined;
  }

  /** Records who creates and who waits for each promise, until the returned function is called. */
  track(): () => void {
    return promiseHooks.onInit((promise, parent) => {
      const current = currentProcess.getStore();
      if (current === undefined) return;
      new CreatorTag(promise, current);
      const creator = parent && CreatorTag.creatorOf(parent);
      if (creator?.owner === current.owner && creator !== current) this.#addWaiter(parent, current);
    }) as () => void;
  }

  /** Looks for {@link unpausedName} until the returned function is called. */
  trackPauses(scheduler: Scheduler): () => void {
    const events = scheduler.processEvents;
    return promiseHooks.onBefore((promise) => {
      const waiter = CreatorTag.creatorOf(promise);
      // A process that pauses itself continues for the rest of its turn.
      if (waiter?.app === undefined || events.current === waiter.process || !waiter.process.alive) return;
      if (waiter.app.pausedUntilMs > scheduler.nowMs) this.unpausedName ??= waiter.name;
    }) as () => void;
  }

  /** Looks for {@link outlivedName} until the returned function is called. */
  trackSettlements(): () => void {
    return promiseHooks.onSettled((promise) => {
      const current = currentProcess.getStore();
      if (current === undefined || current.process.alive) return;
      const creator = CreatorTag.creatorOf(promise);
      if (creator?.app !== undefined && creator !== current) this.outlivedName ??= current.name;
    }) as () => void;
  }

  /**
   * Replaces `Promise` until the returned function is called. When one process settles a promise of
   * another, the result then waits for a pause to end, and is lost in a crash, like a response.
   */
  guard(): () => void {
    const construct = (executor: Executor, target: object): unknown => {
      const creator = currentProcess.getStore();
      if (creator?.app === undefined || typeof executor !== 'function' || target !== GuardedPromise) {
        const newTarget = target === GuardedPromise ? NativePromise : (target as never);
        return Reflect.construct(NativePromise, [executor], newTarget);
      }
      let promise: Promise<unknown> | undefined;
      const guarded =
        (settle: Settle): Settle =>
        (value) =>
          this.#settle(creator, promise, settle, value);
      promise = new NativePromise((resolve, reject) => executor(guarded(resolve), guarded(reject)));
      return promise;
    };
    const GuardedPromise: PromiseConstructor = new Proxy(NativePromise, {
      construct: (_, [executor], target) => construct(executor, target) as object,
      // `Promise.resolve` returns its argument only if `this` is the constructor of that promise.
      get: (_, name, receiver) =>
        name === 'resolve' && receiver === GuardedPromise ? resolve : Reflect.get(NativePromise, name, receiver),
    });
    const resolve = NativePromise.resolve.bind(NativePromise);
    const patches = new Patches();
    patches.set(globalThis, 'Promise', GuardedPromise);
    return () => patches.restore();
  }

  #settle(creator: CurrentProcess, promise: Promise<unknown> | undefined, settle: Settle, value: unknown): void {
    const caller = currentProcess.getStore();
    const isShared = promise !== undefined && this.#waiters.has(promise);
    if (caller === undefined || caller === creator || creator.hasExited || isShared) {
      settle(value);
      return;
    }
    // If the value is lost, its rejection must not count as unhandled.
    if (value instanceof NativePromise) value.catch(() => {});
    let isSettled = false;
    creator.process.guard(() => {
      isSettled = true;
      settle(value);
    })();
    if (!isSettled) this.interruptedName ??= creator.name;
  }

  #addWaiter(promise: Promise<unknown>, waiter: CurrentProcess): void {
    if (this.#waiters.get(promise)?.add(waiter) !== undefined) return;
    const waiters = new Set([waiter]);
    this.#waiters.set(promise, waiters);
    const onSettled = (): void => {
      this.#waiters.delete(promise);
      this.resumedName ??= [...waiters].find(hasCrashed)?.name;
    };
    outsideProcesses(() => NativePromise.prototype.then.call(promise, onSettled, onSettled));
  }
}
