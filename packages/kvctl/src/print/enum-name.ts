/** Names of enum values, for every format but JSON. */
import type { EnumTable } from '@quorate/proto';

/** Returns the name of an enum value, such as `NOSPACE`, or the number if it has no name. */
export function enumName(table: EnumTable, value: number): string {
  return Object.keys(table).find((name) => table[name] === value) ?? String(value);
}
