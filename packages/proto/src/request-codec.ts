/**
 * Bounds the memory of a decoded request. Its size on the wire does not, because an empty message
 * takes 2 bytes there and hundreds in memory. The unit is the item: a nested message or a list element.
 */
import type { Codec } from './codec.ts';
import { Reader, unlimitedItems } from './reader.ts';

/** The codec of a served method's requests. */
export interface RequestCodec<T> extends Codec<T> {
  /** Decoding, also from JSON, stops with KvError tooManyOps after this many items. Default: no limit. */
  readonly itemsMax?: number;
}

/** A flat transaction needs 5: a comparison, and two messages in each branch. The rest is for nesting. */
const itemsPerOp = 20;
/** Fits a transaction of the default 1.5 MiB whose operations average 16 bytes, however it is nested. */
const itemsFloor = 200_000;

/**
 * Returns the codec for requests to a member with this `maxTxnOps`. Log entries must not use it,
 * because they have to apply whatever the limit of the member that proposed them.
 */
export function boundedCodec<T>(codec: Codec<T>, maxTxnOps: number): RequestCodec<T> {
  const itemsMax = Math.min(Math.max(itemsFloor, itemsPerOp * maxTxnOps), unlimitedItems);
  const { read } = codec;
  return { ...codec, itemsMax, decode: (bytes) => read(new Reader(bytes, itemsMax), bytes.length) };
}
