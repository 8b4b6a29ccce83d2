/**
 * Strict decoding for log entries. Client requests may contain unknown fields. In a log entry, an
 * unknown field comes from a later version and cannot be applied correctly, so the member exits.
 */
import type { Codec, FieldInfo } from './codec.ts';
import { Reader } from './reader.ts';
import { WireType } from './wire.ts';

/** Thrown when a message contains a field that its codec does not define. */
export class UnknownFieldError extends Error {
  /** Path of the field: the enclosing field names and its number, such as `put.9`. */
  readonly field: string;

  constructor(field: string) {
    super(`unknown field ${field}`);
    this.name = 'UnknownFieldError';
    this.field = field;
  }
}

/** Like `codec.decode`, but throws UnknownFieldError instead of skipping unknown fields. */
export function decodeWhole<T>(codec: Codec<T>, bytes: Buffer): T {
  const reader = new Reader(bytes);
  const message = codec.read(reader, bytes.length);
  if (reader.hasSkipped) throw new UnknownFieldError(findUnknown(codec, new Reader(bytes), bytes.length) ?? '');
  return message;
}

/** Returns the path of the first unknown field in a well-formed message. */
function findUnknown(codec: Codec<unknown>, reader: Reader, end: number): string | undefined {
  while (reader.pos < end) {
    const tag = reader.tag();
    const field = codec.fields.find(({ number }) => number === tag >>> 3);
    if (field === undefined || !fits(field, tag & 7)) return String(tag >>> 3);
    if (field.message === undefined) {
      reader.skip(tag);
      continue;
    }
    const inner = findUnknown(field.message(), reader, reader.delimited());
    if (inner !== undefined) return `${field.property}.${inner}`;
  }
  return undefined;
}

/** Returns whether `wireType` is valid for a field. Repeated numbers may be packed or unpacked. */
function fits({ kind, repeated }: FieldInfo, wireType: number): boolean {
  const isDelimited = kind === 'bytes' || kind === 'string' || kind === 'message';
  if (isDelimited) return wireType === WireType.bytes;
  return wireType === WireType.varint || (repeated && wireType === WireType.bytes);
}
