/** A counting semaphore for the tasks of one process, which serves its waiters in FIFO order. */
import { debugAssert } from '@quorate/base';
import { LinkedMap } from './linked-map.ts';

export class Semaphore {
  readonly #permits: number;
  #free: number;
  /** Each function grants a permit to its waiter. Created on first use. */
  #waiters: LinkedMap<unknown, () => void> | undefined;

  constructor(permits: number) {
    this.#permits = permits;
    this.#free = permits;
  }

  /** Takes a permit if one is free. */
  tryAcquire(): boolean {
    if (this.#free === 0) return false;
    this.#free--;
    return true;
  }

  /** Waits for a permit. Rejects with the signal's reason, and then holds none. */
  async acquire(signal: AbortSignal | undefined): Promise<void> {
    signal?.throwIfAborted();
    if (this.tryAcquire()) return;
    this.#waiters ??= new LinkedMap();
    const waiters = this.#waiters;
    await new Promise<void>((resolve, reject) => {
      const abort = (): void => {
        waiters.delete(grant);
        reject(signal!.reason);
      };
      const grant = (): void => {
        waiters.delete(grant);
        signal?.removeEventListener('abort', abort);
        resolve();
      };
      waiters.set(grant, grant);
      signal?.addEventListener('abort', abort, { once: true });
    });
  }

  release(): void {
    debugAssert(this.#free < this.#permits, 'permit released twice');
    const grant = this.#waiters?.first;
    if (grant === undefined) this.#free++;
    else grant();
  }
}
