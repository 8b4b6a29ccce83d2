/** Validates the options of methods that applications also pass to `forEach` or `map`. */
import type { Limits } from '@quorate/client';
import {
  checkArgumentCount,
  isCollection,
  limitNames,
  type OptionTable,
  parseStrictOptions,
} from '@quorate/client/internal';

/**
 * Returns true if a method was called back by an array, a set or a map, as in
 * `ids.forEach(cache.delete, cache)`. `extra` is its rest parameter, which then has the collection.
 */
export function isCollectionCallback(extra: readonly unknown[]): boolean {
  return extra.length === 1 && isCollection(extra[0]);
}

/** Returns the parsed options of a call, or none if a collection passed an index or a key instead. */
export function callLimits(signature: string, limits: unknown, extra: readonly unknown[]): Limits;
export function callLimits<Options extends Limits>(
  signature: string,
  options: Options,
  extra: readonly unknown[],
  names: OptionTable<Options>,
): Partial<Options>;
export function callLimits(
  signature: string,
  options: unknown,
  extra: readonly unknown[],
  names: OptionTable<Limits> = limitNames,
): Limits {
  if (isCollectionCallback(extra)) return {};
  checkArgumentCount(signature, extra);
  return parseStrictOptions(signature, options as Limits, names);
}
