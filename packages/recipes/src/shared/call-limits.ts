/** Validates the last arguments of a recipe's method. */
import type { Limits } from '@quorate/client';
import { checkArgumentCount, limitNames, type OptionTable, parseOptions } from '@quorate/client/internal';

/** Returns the parsed options of a call. `extra` is the method's rest parameter, which must be empty. */
export function callLimits<Options extends Limits>(
  signature: string,
  options: Options,
  extra: readonly unknown[],
  names: OptionTable<Limits> = limitNames,
): Options {
  checkArgumentCount(signature, extra);
  return parseOptions(signature, options, names);
}
