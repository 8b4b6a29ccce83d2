/**
 * Writes protobuf fields into a buffer of precomputed size, so that each message takes one
 * allocation. The caller must ensure that the output fits.
 */
import { invariant } from '@quorate/base';
import { emptyBytes, twoTo32, window64 } from './wire.ts';

/** Up to this size, a copy loop is faster than a runtime call (9 ns versus 17 ns for 8 bytes). */
const copyLoopMax = 8;
/** Up to this length, a loop writes a latin1 string faster than a runtime call. */
const latin1LoopMax = 24;
/**
 * Strings up to this length take at most 127 bytes of UTF-8, so their length prefix is one byte.
 */
const shortStringMax = 42;

/**
 * A slab allocator for encoded messages. The 8 KiB pool of Node.js would need 8,000 slabs per
 * second at 100,000 puts/s, and takes 163 ns for 310 bytes, compared with 60 ns here. A live
 * message retains its whole slab, so messages that share one should have similar lifetimes.
 */
export class Slab {
  private readonly slabBytes: number;
  private readonly cutBytesMax: number;
  private memory: Buffer = emptyBytes;
  private used = 0;

  /** Allocates slabs of `slabBytes`. Messages larger than `cutBytesMax` get their own buffer. */
  constructor(slabBytes: number, cutBytesMax: number) {
    this.slabBytes = slabBytes;
    this.cutBytesMax = cutBytesMax;
  }

  allocate(sizeBytes: number): Buffer {
    // NaN, the size of a malformed message, throws here. In `used`, it would break all later
    // messages.
    if (!(sizeBytes <= this.cutBytesMax)) return Buffer.allocUnsafeSlow(sizeBytes);
    if (this.used + sizeBytes > this.memory.length) {
      this.memory = Buffer.allocUnsafeSlow(this.slabBytes);
      this.used = 0;
    }
    const start = this.used;
    this.used += sizeBytes;
    return this.memory.subarray(start, this.used);
  }
}

/** The default slab, for short-lived messages. */
const defaultSlab = new Slab(64 * 1024, 2_048);

/**
 * Creates a slab for data that is retained for a while and released in order, such as log entries
 * and uncommitted rows. Up to about 16 KiB, allocating a separate buffer costs more than filling
 * it.
 */
export function longLivedSlab(): Slab {
  return new Slab(256 * 1024, 32 * 1024);
}

/** A write cursor over a buffer. Uses `private` because `#` fields add 25 ns per instance. */
export class Writer {
  /** The buffer being filled; see {@link finish}. */
  readonly buffer: Buffer;
  /** Offset of the next byte to write. */
  pos: number;

  /** Allocates `sizeBytes` from `slab`. */
  constructor(sizeBytes: number, slab: Slab = defaultSlab) {
    this.buffer = slab.allocate(sizeBytes);
    this.pos = 0;
  }

  /** Writes one raw byte, such as a tag below 128 or a bool. */
  byte(value: number): void {
    this.buffer[this.pos++] = value;
  }

  /** Writes an unsigned 32-bit varint: a tag, a length or a uint32 field. */
  uint32(value: number): void {
    const buffer = this.buffer;
    let pos = this.pos;
    let rest = value;
    while (rest > 0x7f) {
      buffer[pos++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    buffer[pos++] = rest;
    this.pos = pos;
  }

  /**
   * Writes an int32 or enum. Negative values are sign-extended to ten bytes, as protobuf requires.
   */
  int32(value: number): void {
    if (value < 0) this.halves(value >>> 0, 0xffff_ffff);
    else this.uint32(value);
  }

  /** Writes a safe integer as an int64 or uint64. Negative values take ten bytes. */
  int64(value: number): void {
    if (value >= 0 && value < twoTo32) this.uint32(value);
    else this.halves(value >>> 0, Math.floor(value / twoTo32) >>> 0);
  }

  /** Writes the low 64 bits of a signed or unsigned bigint. */
  bigint(value: bigint): void {
    window64.setBigUint64(0, value, true);
    this.halves(window64.getUint32(0, true), window64.getUint32(4, true));
  }

  /** Writes bytes with a length prefix. */
  bytes(value: Uint8Array): void {
    this.uint32(value.length);
    this.raw(value);
  }

  /** Writes pre-encoded bytes without a length prefix. */
  raw(value: Uint8Array): void {
    const length = value.length;
    if (length <= copyLoopMax) {
      const buffer = this.buffer;
      let pos = this.pos;
      for (let i = 0; i < length; i++) buffer[pos++] = value[i]!;
      this.pos = pos;
      return;
    }
    this.buffer.set(value, this.pos);
    this.pos += length;
  }

  /** Writes a latin1 string (a Key) with a length prefix. */
  latin1(value: string): void {
    const length = value.length;
    this.uint32(length);
    if (length > latin1LoopMax) {
      this.pos += this.buffer.write(value, this.pos, 'latin1');
      return;
    }
    const buffer = this.buffer;
    let pos = this.pos;
    for (let i = 0; i < length; i++) buffer[pos++] = value.charCodeAt(i);
    this.pos = pos;
  }

  /** Writes a string as UTF-8 with a length prefix. A lone surrogate becomes U+FFFD. */
  string(value: string): void {
    if (value.length <= shortStringMax) {
      const written = this.shortAscii(value) ?? this.buffer.write(value, this.pos + 1);
      this.buffer[this.pos] = written;
      this.pos += 1 + written;
      return;
    }
    this.uint32(Buffer.byteLength(value));
    this.pos += this.buffer.write(value, this.pos);
  }

  /**
   * Writes an ASCII string after the length byte and returns its size, or undefined if it is not
   * ASCII.
   */
  private shortAscii(value: string): number | undefined {
    const { buffer } = this;
    const { length } = value;
    const start = this.pos + 1;
    for (let i = 0; i < length; i++) {
      const unit = value.charCodeAt(i);
      if (unit > 0x7f) return undefined;
      buffer[start + i] = unit;
    }
    return length;
  }

  /**
   * Returns the buffer. Throws unless it is exactly full, so that a bug cannot emit corrupt data,
   * such as an out-of-range number or a message modified after it was sized.
   */
  finish(): Buffer {
    invariant(this.pos === this.buffer.length, 'encoded size does not match the computed size');
    return this.buffer;
  }

  private halves(low: number, high: number): void {
    const buffer = this.buffer;
    let pos = this.pos;
    let lo = low;
    let hi = high;
    while (hi !== 0) {
      buffer[pos++] = (lo & 0x7f) | 0x80;
      lo = ((lo >>> 7) | (hi << 25)) >>> 0;
      hi >>>= 7;
    }
    while (lo > 0x7f) {
      buffer[pos++] = (lo & 0x7f) | 0x80;
      lo >>>= 7;
    }
    buffer[pos++] = lo;
    this.pos = pos;
  }
}
