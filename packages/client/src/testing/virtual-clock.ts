/** A manual clock with a helper for awaiting the outcome of a promise. */
import { ManualClock } from '@quorate/base/testing';

export class VirtualClock extends ManualClock {
  constructor() {
    super(0);
  }

  /** Advances the clock until `promise` settles, and returns the result. */
  async outcome<T>(promise: Promise<T>): Promise<PromiseSettledResult<T>> {
    const outcome = Promise.allSettled([promise]);
    await this.settle(outcome);
    return (await outcome)[0];
  }
}
