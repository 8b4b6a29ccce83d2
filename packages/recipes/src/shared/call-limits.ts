/** Validates the last arguments of a recipe's method. */
import type { Limits } from '@quorate/client';
import { checkArgumentCount, limitNames, type OptionTable, parseOptions } from '@quorate/client/internal';

/** Returns the parsed options of a call. `extra` is the method's rest parameter, which must be empty. */
export function callLimits(signature: string, options: Limits, extra: readonly unknown[]): Limits;
export function callLimits<Options extends Limits>(
  signature: string,
  options: Options,
  extra: readonly unknown[],
  names: NoInfer<OptionTable<Options>>,
): Options;
export function callLimits(
  signature: string,
  options: Limits,
  extra: readonly unknown[],
  names: object = limitNames,
): Limits {
  checkArgumentCount(signature, extra);
  return parseOptions(signature, options, names as OptionTable<Limits>);
}
