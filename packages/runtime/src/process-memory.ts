/** Applies the memory budget setting to this process. */
import { memoryLimitBytes, memoryUse, nodeClock } from '@quorate/base/node';
import { MemberMemory } from '@quorate/server';

/**
 * Returns the memory of a member for the setting `memoryBudgetBytes`, or undefined if it has no
 * limit. With 0, it follows what is free in the container.
 */
export function processMemory(budgetBytes: number): MemberMemory | undefined {
  if (budgetBytes < 0 || budgetBytes === Number.POSITIVE_INFINITY) return undefined;
  if (budgetBytes > 0) return new MemberMemory(nodeClock, { limitBytes: budgetBytes });
  const limitBytes = memoryLimitBytes();
  return limitBytes === undefined ? undefined : new MemberMemory(nodeClock, { limitBytes, usedBytes: memoryUse() });
}
