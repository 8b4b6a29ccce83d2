/**
 * A decoded header field. It is validated and classified once, on creation, so requests that refer
 * to the static or dynamic table reuse that work.
 */

/** How the request parser treats a field. */
export const FieldKind = {
  regular: 0,
  method: 1,
  scheme: 2,
  path: 3,
  authority: 4,
  contentType: 5,
  contentLength: 6,
  timeout: 7,
  encoding: 8,
  /** An invalid field, which makes the request malformed (RFC 9113, 8.1.1). */
  malformed: 9,
} as const;
export type FieldKind = (typeof FieldKind)[keyof typeof FieldKind];

/** Per-field overhead in dynamic table and header list sizes (RFC 7541, 4.1). */
export const fieldOverheadBytes = 32;

export class HeaderField {
  /** Decoded as latin1. */
  readonly name: string;
  /** Decoded as latin1. */
  readonly value: string;
  readonly kind: FieldKind;
  /** Size of the field as defined by HPACK. */
  readonly sizeBytes: number;

  constructor(name: string, value: string) {
    this.name = name;
    this.value = value;
    this.kind = kindOf(name, value);
    this.sizeBytes = name.length + value.length + fieldOverheadBytes;
  }
}

/**
 * Field names with special handling. Connection-specific fields are forbidden (RFC 9113, 8.2.2).
 */
const kinds: ReadonlyMap<string, FieldKind> = new Map([
  [':method', FieldKind.method],
  [':scheme', FieldKind.scheme],
  [':path', FieldKind.path],
  [':authority', FieldKind.authority],
  ['content-type', FieldKind.contentType],
  ['content-length', FieldKind.contentLength],
  ['grpc-timeout', FieldKind.timeout],
  ['grpc-encoding', FieldKind.encoding],
  ['connection', FieldKind.malformed],
  ['proxy-connection', FieldKind.malformed],
  ['keep-alive', FieldKind.malformed],
  ['transfer-encoding', FieldKind.malformed],
  ['upgrade', FieldKind.malformed],
]);

function kindOf(name: string, value: string): FieldKind {
  if (!isFieldValue(value)) return FieldKind.malformed;
  const kind = kinds.get(name);
  if (kind !== undefined) return kind;
  if (name === 'te' && value !== 'trailers') return FieldKind.malformed;
  return isFieldName(name) ? FieldKind.regular : FieldKind.malformed;
}

/** Returns whether `name` is a valid regular field name: a token without uppercase letters. */
export function isFieldName(name: string): boolean {
  if (name.length === 0) return false;
  for (let i = 0; i < name.length; i++) {
    if (nameCharacters[name.charCodeAt(i)] !== 1) return false;
  }
  return true;
}

/**
 * Returns whether `value` has no NUL, LF or CR, and no leading or trailing whitespace (RFC 9113,
 * 8.2.1).
 */
export function isFieldValue(value: string): boolean {
  const length = value.length;
  if (length === 0) return true;
  if (isBlank(value.charCodeAt(0)) || isBlank(value.charCodeAt(length - 1))) return false;
  for (let i = 0; i < length; i++) {
    const code = value.charCodeAt(i);
    if (code === 0 || code === 10 || code === 13) return false;
  }
  return true;
}

function isBlank(code: number): boolean {
  return code === 0x20 || code === 0x09;
}

const nameCharacters: Uint8Array = new Uint8Array(256);
for (const character of "!#$%&'*+-.^_`|~0123456789abcdefghijklmnopqrstuvwxyz") {
  nameCharacters[character.charCodeAt(0)] = 1;
}
