/** Adds standard names to results whose JSON form has to keep its original field names. */

/**
 * Adds a getter for each `name: field` in `aliases`. The getters are not enumerable, so JSON output
 * and spread copies contain each value once, under its original name.
 */
export function withAliases<Fields extends object, const Aliases extends Readonly<Record<string, keyof Fields>>>(
  fields: Fields,
  aliases: Aliases,
): Fields & { readonly [Name in keyof Aliases]: Fields[Aliases[Name]] } {
  for (const [name, field] of Object.entries(aliases))
    Object.defineProperty(fields, name, { get: () => fields[field] });
  return fields as never;
}
