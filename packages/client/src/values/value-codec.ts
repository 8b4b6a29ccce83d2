/** Encodes and decodes values as text, JSON or bytes. */
import type { KeyValue } from '@quorate/proto';
import type { Bytes } from '../common/bytes.ts';

/** Converts values to and from their stored form. */
export interface ValueCodec<Base> {
  /** Returns the bytes or string to store. */
  encode(value: Base): Bytes;
  /** Decodes a stored value. Throws if it is malformed. */
  decode(bytes: Buffer): Base;
}

/** Stores strings as UTF-8. */
export const textCodec: ValueCodec<string> = { encode: (value) => value, decode: (bytes) => bytes.toString() };

export const bytesCodec: ValueCodec<Uint8Array> = { encode: (value) => value, decode: (bytes) => bytes };

export const jsonCodec: ValueCodec<unknown> = {
  encode: (value) => {
    const encoded = JSON.stringify(value) as string | undefined;
    if (encoded === undefined) throw new TypeError(`cannot encode a value of type ${typeof value} as JSON`);
    return encoded;
  },
  decode: (bytes) => JSON.parse(bytes.toString()),
};

/**
 * A stored value cannot be decoded, for example because it is not valid JSON. `cause` has the
 * reason.
 */
export class InvalidValueError extends Error {
  readonly key: string;
  /** The key's mod revision. Pass it as `ifRevision` to replace the value safely. */
  readonly revision: number | undefined;

  constructor(key: string, cause: unknown, revision?: number) {
    super(`the value of "${key}" cannot be read: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
    this.name = 'InvalidValueError';
    this.key = key;
    this.revision = revision;
  }
}

/** Decodes a key's value and applies `parse`. Throws {@link InvalidValueError}. */
export function readValue<Base, Value = Base>(
  codec: ValueCodec<Base>,
  { key, value, modRevision }: Pick<KeyValue, 'key' | 'value'> & Partial<Pick<KeyValue, 'modRevision'>>,
  parse?: (value: Base) => Value,
): Value {
  try {
    const decoded = codec.decode(value);
    return parse === undefined ? (decoded as unknown as Value) : parse(decoded);
  } catch (error) {
    throw new InvalidValueError(String(key), error, modRevision);
  }
}
