/** Byte budgets that are so small that ordinary requests and responses wait for memory. */
import type { Random } from '@quorate/base';
import type { BudgetSizes, ByteBudget } from '@quorate/rpc';
import type { SimProcess } from './process.ts';
import { logUniform } from './random.ts';
import type { SometimesAssertions } from './sometimes.ts';

/** The sizes that make calls wait. The hard limits keep their values, so that no result changes. */
export type TinyBudget = Pick<BudgetSizes, 'lightBytes' | 'requestBytes' | 'responseBytes' | 'largeResponseBytes'>;

/** Receives the budget of a new process, before its first call. */
export type BudgetListener = (budget: ByteBudget, owner: SimProcess) => void;

type Pool = ByteBudget['requests'];

/** A request takes at least 1 KiB, and a typical response 30 to 300 bytes. */
export function drawTinyBudget(random: Random): TinyBudget {
  return {
    lightBytes: logUniform(random, 10, 2_000),
    requestBytes: logUniform(random, 3_000, 16_000),
    responseBytes: logUniform(random, 200, 4_000),
    largeResponseBytes: logUniform(random, 200, 4_000),
  };
}

/** Returns a listener that shrinks each budget to `sizes`, and records and checks what waits for it. */
export function budgetShrinker(sizes: TinyBudget, sometimes: SometimesAssertions): BudgetListener {
  const requestWaits = sometimes.declare('budget: a request waits', 25);
  const responseWaits = sometimes.declare('budget: a response waits', 5);
  const largeResponseWaits = sometimes.declare('budget: a large response waits', 10);
  const eventWaits = sometimes.declare('budget: a watch event waits', 10);
  return (budget, owner) => {
    budget.resize({ ...budget.sizes, ...sizes });
    // Of the responses that wait, only watch events take memory.
    const markEvents = (): void => eventWaits(budget.responses.queue.usedBytes > 0);
    onWait(budget.requests, requestWaits);
    onWait(budget.responses, responseWaits, markEvents);
    onWait(budget.largeResponses, largeResponseWaits, markEvents);
    for (const pool of [budget.requests, budget.responses, budget.largeResponses]) checkEmptyPool(pool, owner);
  };
}

function onWait(pool: Pool, ...listeners: (() => void)[]): void {
  const waitersChanged = pool.waitersChanged.bind(pool);
  pool.waitersChanged = (share, wasServed) => {
    waitersChanged(share, wasServed);
    if (pool.hasWaiters) for (const listener of listeners) listener();
  };
}

/** Requires that a pool starts a waiter as soon as it becomes empty, because any item fits then. */
function checkEmptyPool(pool: Pool, owner: SimProcess): void {
  const shareChanged = pool.shareChanged.bind(pool);
  const isWasted = (): boolean => pool.usedBytes === 0 && pool.hasWaiters;
  let changeCount = 0;
  pool.shareChanged = (share, bytes) => {
    shareChanged(share, bytes);
    const seen = ++changeCount;
    const check = (): void => {
      if (seen === changeCount && isWasted()) throw new Error('a call waits for memory although its pool is empty');
    };
    // After a pause, the first timer can fire before the callbacks that the pause deferred.
    if (isWasted()) owner.after(1, () => owner.after(1, check));
  };
}
