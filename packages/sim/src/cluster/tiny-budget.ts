/** Byte budgets that are so small that ordinary requests and responses wait for memory. */
import type { Random } from '@quorate/base';
import type { BudgetSizes, ByteBudget } from '@quorate/rpc';
import { logUniform } from './random.ts';
import type { SometimesAssertions } from './sometimes.ts';

/** The sizes that make calls wait. The hard limits keep their values, so that no result changes. */
export type TinyBudget = Pick<BudgetSizes, 'lightBytes' | 'requestBytes' | 'responseBytes' | 'largeResponseBytes'>;

/** A request takes at least 1 KiB, and a typical response 30 to 300 bytes. */
export function drawTinyBudget(random: Random): TinyBudget {
  return {
    lightBytes: logUniform(random, 10, 2_000),
    requestBytes: logUniform(random, 3_000, 16_000),
    responseBytes: logUniform(random, 200, 4_000),
    largeResponseBytes: logUniform(random, 200, 4_000),
  };
}

/** Returns a function that shrinks an unused budget to `sizes`, and records what waits for it. */
export function budgetShrinker(sizes: TinyBudget, sometimes: SometimesAssertions): (budget: ByteBudget) => void {
  const requestWaits = sometimes.declare('budget: a request waits', 25);
  const responseWaits = sometimes.declare('budget: a response waits', 5);
  const largeResponseWaits = sometimes.declare('budget: a large response waits', 10);
  const eventWaits = sometimes.declare('budget: a watch event waits', 10);
  return (budget) => {
    budget.resize({ ...budget.sizes, ...sizes });
    // Of the responses that wait, only watch events take memory.
    const markEvents = (): void => eventWaits(budget.responses.queue.usedBytes > 0);
    onWait(budget.requests, requestWaits);
    onWait(budget.responses, responseWaits, markEvents);
    onWait(budget.largeResponses, largeResponseWaits, markEvents);
  };
}

function onWait(pool: ByteBudget['requests'], ...listeners: (() => void)[]): void {
  const waitersChanged = pool.waitersChanged.bind(pool);
  pool.waitersChanged = (share, wasServed) => {
    waitersChanged(share, wasServed);
    if (pool.hasWaiters) for (const listener of listeners) listener();
  };
}
