/** Parses command-line options that list names. */

/** Returns the names in a comma-separated list. Throws if one of them is not `known`. */
export function choose<Name extends string>(kind: string, list: string, known: readonly Name[]): Name[] {
  const names = list.split(',').filter((name) => name !== '') as Name[];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Error(`unknown ${kind} "${unknown}"; choose from ${known.join(', ')}`);
  return names;
}
