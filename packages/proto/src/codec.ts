/**
 * The interface of the codecs that the build generates in `packages/proto/src/gen`. Each
 * protobuf message becomes an interface and a Codec object of the same name. Codecs include field
 * descriptions, so JSON and table printers need no reflection library.
 */
import type { Reader } from './reader.ts';
import type { Writer } from './writer.ts';

/**
 * Supported protobuf field types. The generator rejects floats, fixed-width integers, maps and
 * groups.
 */
export type FieldKind = 'bool' | 'bytes' | 'enum' | 'int32' | 'int64' | 'message' | 'string' | 'uint32' | 'uint64';

/** Maps enum names to numbers. Codecs pass unknown numbers through unchanged. */
export type EnumTable = Readonly<Record<string, number>>;

/** Describes a message field, for code that handles messages generically. */
export interface FieldInfo {
  /** Name in the .proto file, such as `range_end`. */
  readonly name: string;
  /** Name in proto3 JSON, such as `rangeEnd`. */
  readonly json: string;
  /** TypeScript property name. Equals `json`, except for `ID` (`id`) and `TTL` (`ttl`). */
  readonly property: string;
  readonly number: number;
  readonly kind: FieldKind;
  readonly repeated: boolean;
  /** Name of the enclosing oneof. Oneof fields are undefined when unset, even numeric ones. */
  readonly oneof?: string;
  /**
   * Set if a 64-bit field is decoded as a bigint instead of a number clamped to ±(2^53−1). An
   * 'unsigned' int64 (a lease id) holds the value modulo 2^64, but is still signed in JSON.
   */
  readonly bigint?: 'signed' | 'unsigned';
  /** Returns the codec of a message field. It is a function because messages can be recursive. */
  readonly message?: () => Codec<unknown>;
  /** Returns the table of an enum field. */
  readonly enumeration?: () => EnumTable;
}

/**
 * Returns true for a field that quorate adds to one of etcd's messages. JSON output omits it,
 * because strict JSON decoders reject unknown fields, while protobuf decoders skip them.
 */
export function isExtension(field: FieldInfo): boolean {
  return field.number >= 2000;
}

/** Encoder, decoder and description of one message type. Methods do not use `this`. */
export interface Codec<T> {
  /** Fully qualified protobuf name, such as `etcdserverpb.PutRequest`. */
  readonly name: string;
  /** Fields in declaration order. */
  readonly fields: readonly FieldInfo[];
  /** Creates a message from `init`, with defaults for missing fields. Values are not copied. */
  create(init?: Partial<T>): T;
  /** Returns the exact number of bytes that {@link write} produces. */
  size(message: T): number;
  /**
   * Appends the encoding to `writer`, which has at least {@link size} bytes left. No length prefix.
   */
  write(message: T, writer: Writer): void;
  /** Encodes a message into a new buffer owned by the caller. */
  encode(message: T): Buffer;
  /**
   * Reads fields up to offset `end` of the reader's buffer. If `into` is given, merges into it by
   * the protobuf rules: scalars are replaced, lists are appended to, and messages are merged.
   * Throws DecodeError.
   */
  read(reader: Reader, end: number, into?: T): T;
  /**
   * Decodes a message. Bytes fields are views of `bytes`. Throws DecodeError if it is malformed.
   */
  decode(bytes: Buffer): T;
}
