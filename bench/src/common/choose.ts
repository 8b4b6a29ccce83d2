/** Parses command-line options. */

/** Returns the names in a comma-separated list. Throws if one of them is not `known`. */
export function choose<Name extends string>(kind: string, list: string, known: readonly Name[]): Name[] {
  const names = list.split(',').filter((name) => name !== '') as Name[];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Error(`unknown ${kind} "${unknown}"; choose from ${known.join(', ')}`);
  return names;
}

export function positiveInteger(name: string, text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new Error(`${name} must be a positive integer, not "${text}"`);
}

/** Parses a positive number of seconds, and returns milliseconds. */
export function millisOf(name: string, seconds: string): number {
  const ms = 1_000 * Number(seconds);
  if (Number.isFinite(ms) && ms > 0) return ms;
  throw new Error(`${name} must be a positive number of seconds, not "${seconds}"`);
}
