/** Builds byte budgets for tests. */
import type { Clock } from '@quorate/base';
import { type BudgetSizes, ByteBudget } from '../budget/byte-budget.ts';

/** Returns a budget whose pools have `poolBytes` each, and whose hard limit for requests is four times that. */
export function budgetOf(clock: Clock, poolBytes: number, sizes: Partial<BudgetSizes> = {}): ByteBudget {
  return new ByteBudget(clock, {
    lightBytes: 64 * 1024,
    requestBytes: poolBytes,
    requestLimitBytes: 4 * poolBytes,
    responseBytes: poolBytes,
    largeResponseBytes: poolBytes,
    responseBytesMax: poolBytes,
    listBytesMax: 2 * poolBytes,
    ...sizes,
  });
}
