/** Turns the values and bounds of a query into a range of an index's entries. It uses no Node.js API. */
import { type Definition, encodedNull, encodeValue, pathOf, type Row, whyNotIndexable } from './format.ts';

/** Selects the records in which a field is null or absent. Unlike `null`, no request or JSON can contain it. */
export const missing: unique symbol = Symbol.for('quorate.collection.missing');

/** Bounds on the first field of the index that a query leaves open. */
export interface RangeOptions {
  readonly start?: unknown;
  readonly end?: unknown;
  readonly startsWith?: unknown;
  readonly reverse?: boolean | undefined;
}

interface Bounds {
  readonly start: string | undefined;
  readonly end: string | undefined;
}

/** The entries that have `prefix` and are in `[start, end)`. The keys are relative to the entries of the index. */
export interface Selection extends Bounds {
  readonly prefix: string;
  /** True if the index is unique, and all selected fields have a value. */
  readonly isExclusive: boolean;
}

/** `where` has the first fields of the index. Throws TypeError for a value that no entry can have. */
export function selectEntries(definition: Definition, where: Row, options: RangeOptions): Selection {
  const fieldCount = Object.keys(where).length;
  let prefix = '';
  let isExclusive = definition.isUnique;
  for (let i = 0; i < fieldCount; i++) {
    const field = pathOf(definition.fields[i]!);
    // A missing argument must not select the records that lack the field.
    if (where[field] === undefined) throw noValue(field, undefined);
    const encoded = encodeArgument(field, where[field]);
    isExclusive &&= encoded !== encodedNull;
    prefix += encoded;
  }
  const bounds = parseBounds(options);
  return { prefix, isExclusive, start: bounds && prefix + bounds.start, end: bounds && prefix + bounds.end };
}

export function noValue(field: string, value: null | undefined): TypeError {
  return new TypeError(
    `${field} is ${value} in a query; check the argument, or pass missing from quorate/collection to select records without a value`,
  );
}

/** Narrows bounds to the keys that start with `prefix`. */
export function withinPrefix({ start, end }: Bounds, prefix: string): Bounds {
  const codePoints = Array.from(prefix, (character) => character.codePointAt(0)!);
  while (codePoints.at(-1) === 0x10ffff) codePoints.pop();
  const last = codePoints.pop();
  // UTF-8 has no surrogates.
  const above =
    last === undefined ? undefined : String.fromCodePoint(...codePoints, last === 0xd7ff ? 0xe000 : last + 1);
  const lower = start === undefined || isAbove(prefix, start) ? prefix : start;
  const upper = end === undefined || isAbove(end, above) ? above : end;
  return { start: lower, end: isAbove(lower, upper) ? lower : upper };
}

export function encodeArgument(name: string, value: unknown): string {
  const encoded = value === missing ? encodedNull : encodeValue(value);
  if (encoded === undefined) throw new TypeError(`cannot run the query, because ${name} ${whyNotIndexable(value)}`);
  return encoded;
}

export function checkOrder({ start, end }: Bounds): void {
  if (!isAbove(start, end)) return;
  throw new TypeError('start is greater than end; swap them, because start is the lower bound even with reverse');
}

/** A range covers only the type of its bounds, which is the first character of an encoding. */
function parseBounds({ start, end, startsWith, reverse }: RangeOptions): Bounds | undefined {
  if (start === undefined && end === undefined && startsWith === undefined) return undefined;
  const [lower, upper, text] = Object.entries({ start, end, startsWith }).map(([name, value]) =>
    value === undefined ? undefined : encodeArgument(name, value),
  );
  const [type, otherType] = new Set([lower, upper, text].flatMap((encoded) => encoded?.[0] ?? []));
  if (otherType !== undefined || type === encodedNull[0])
    throw new TypeError('the bounds of a range must be values of one type; omit a bound to leave that side open');
  if (reverse) checkOrder({ start: lower, end: upper });
  return withinPrefix({ start: lower, end: upper }, text?.slice(0, -1) ?? type!);
}

/** Compares well-formed text in the order of its UTF-8, which is that of its code points. */
function isAbove(a: string | undefined, b: string | undefined): boolean {
  if (a === undefined || b === undefined) return false;
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  return (a.codePointAt(at) ?? -1) > (b.codePointAt(at) ?? -1);
}
