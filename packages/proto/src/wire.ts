/**
 * Protobuf wire format helpers: wire types, varint sizes and 64-bit conversions. 64-bit values are
 * split into two unsigned 32-bit halves for bitwise operations.
 */

/** Wire types, stored in the low three bits of a tag. */
export const WireType = { varint: 0, fixed64: 1, bytes: 2, startGroup: 3, endGroup: 4, fixed32: 5 } as const;

/** 2^32, the weight of the high half. */
export const twoTo32 = 0x1_0000_0000;

/**
 * Little-endian scratch space for splitting and joining bigints. It is shared, so read it
 * immediately after writing.
 */
export const window64: DataView = new DataView(new ArrayBuffer(8));

/** The shared default value of bytes fields. */
export const emptyBytes: Buffer = Buffer.alloc(0);

/** Returns the varint size of an unsigned 32-bit integer, such as a length or tag. */
export function sizeUint32(value: number): number {
  if (value < 0x80) return 1;
  if (value < 0x4000) return 2;
  if (value < 0x20_0000) return 3;
  return value < 0x1000_0000 ? 4 : 5;
}

/** Returns the varint size of an int32 or enum. Negative values are sign-extended to 64 bits. */
export function sizeInt32(value: number): number {
  return value < 0 ? 10 : sizeUint32(value);
}

/** Returns the varint size of a 64-bit number. Negative values take ten bytes. */
export function sizeInt64(value: number): number {
  if (value < 0) return 10;
  if (value < twoTo32) return sizeUint32(value);
  if (value < 0x8_0000_0000) return 5;
  if (value < 0x400_0000_0000) return 6;
  if (value < 0x2_0000_0000_0000) return 7;
  if (value < 0x100_0000_0000_0000) return 8;
  return value < 0x8000_0000_0000_0000 ? 9 : 10;
}

/** Returns the varint size of a signed or unsigned 64-bit bigint. */
export function sizeBigint(value: bigint): number {
  // Compare 32-bit halves, because each bigint comparison calls into the V8 runtime.
  window64.setBigUint64(0, value, true);
  const high = window64.getUint32(4, true);
  if (high === 0) return sizeUint32(window64.getUint32(0, true));
  if (high < 0x8) return 5;
  if (high < 0x400) return 6;
  if (high < 0x2_0000) return 7;
  if (high < 0x100_0000) return 8;
  return high < 0x8000_0000 ? 9 : 10;
}

/** Returns the size of a payload including its length prefix. */
export function sizeDelimited(length: number): number {
  return sizeUint32(length) + length;
}

/** Returns the UTF-8 size of a string including its length prefix. */
export function sizeString(value: string): number {
  return sizeDelimited(Buffer.byteLength(value));
}

/** Joins two unsigned halves into a signed number, clamped to ±(2^53−1). */
export function signedFromHalves(low: number, high: number): number {
  if (high < 0x20_0000) return high * twoTo32 + low;
  if (high < 0x8000_0000) return Number.MAX_SAFE_INTEGER;
  // Two's complement: subtract 2^64 via the high half, so that intermediate values stay exact.
  const value = (high - twoTo32) * twoTo32 + low;
  return value < Number.MIN_SAFE_INTEGER ? Number.MIN_SAFE_INTEGER : value;
}

/** Joins two unsigned halves into an unsigned number, clamped to 2^53−1. */
export function unsignedFromHalves(low: number, high: number): number {
  return high < 0x20_0000 ? high * twoTo32 + low : Number.MAX_SAFE_INTEGER;
}
