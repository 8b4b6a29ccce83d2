/**
 * A stateless HPACK encoder that uses only the static table and plain literals. Its blocks are
 * valid on any connection at any time, so they can be cached.
 */
import { isFieldName } from './header-field.ts';
import { staticNameIndex, staticTable } from './hpack-static.ts';

/** A field to encode, as latin1 strings. */
export type FieldText = readonly [name: string, value: string];

/** Encodes `fields` as a header block. */
export function encodeFields(fields: readonly FieldText[]): Buffer {
  return Buffer.concat(fields.map(([name, value]) => encodeField(name, value)));
}

/** Encodes a dynamic table size update, which precedes a header block (RFC 7541, 6.3). */
export function encodeTableSize(sizeBytes: number): Buffer {
  return encodeInteger(0x20, 0x1f, sizeBytes);
}

/** Returns whether `value` is printable ASCII, as gRPC requires of metadata. */
function isPrintable(value: string): boolean {
  return /^[ -~]*$/.test(value);
}

/**
 * Returns `fields` with `name` set to `value`, replacing any earlier value. Throws TypeError if the
 * name or value is invalid.
 */
export function withField(
  fields: FieldText[] | undefined,
  name: string,
  value: string,
  isValue: (value: string) => boolean = isPrintable,
): FieldText[] {
  if (!isFieldName(name) || !isValue(value)) throw new TypeError(`invalid name or value for header field ${name}`);
  return [...(fields ?? []).filter(([other]) => other !== name), [name, value]];
}

function encodeField(name: string, value: string): Buffer {
  const index = staticNameIndex(name);
  if (index === undefined) return Buffer.concat([Buffer.from([0]), encodeString(name), encodeString(value)]);
  for (let exact = index; staticTable[exact]?.name === name; exact++) {
    if (staticTable[exact]?.value === value) return encodeInteger(0x80, 0x7f, exact);
  }
  return Buffer.concat([encodeInteger(0, 0x0f, index), encodeString(value)]);
}

function encodeString(text: string): Buffer {
  return Buffer.concat([encodeInteger(0, 0x7f, text.length), Buffer.from(text, 'latin1')]);
}

/**
 * Encodes an integer with the prefix bits in `mask` and the flag bits in `pattern` (RFC 7541, 5.1).
 */
function encodeInteger(pattern: number, mask: number, value: number): Buffer {
  if (value < mask) return Buffer.from([pattern | value]);
  const bytes = [pattern | mask];
  let rest = value - mask;
  while (rest > 0x7f) {
    bytes.push((rest & 0x7f) | 0x80);
    rest >>>= 7;
  }
  bytes.push(rest);
  return Buffer.from(bytes);
}
