/**
 * Encodes and decodes page headers and meta pages of bbolt's file format, version 2. A file
 * consists of fixed-size pages that form B+ trees. The root tree has one row per bucket, which
 * points to the root page of that bucket's tree.
 *
 * | page | content |
 * |---|---|
 * | 0, 1 | checksummed meta pages; the one with the higher transaction ID is current |
 * | others | a 16-byte header, a 16-byte element per row, then keys and values |
 *
 * All numbers are little endian. See bbolt's internal/common.
 */
import type { Key } from '@quorate/base';

/** Page size for writing, the same as etcd's on most platforms. */
export const pageBytes = 4096;
/** Size of a page header: page ID, flags, element count and overflow page count. */
export const headerBytes = 16;
/** Size of a page element, excluding its key and value. */
export const elementBytes = 16;
/** Size of the header in a bucket's value: root page and sequence. */
export const bucketHeaderBytes = 16;

export const PageFlag = { branch: 0x01, leaf: 0x02, meta: 0x04, freelist: 0x10 } as const;
/** Marks a leaf element whose value is a bucket. */
export const bucketFlag = 0x01;

const magic = 0xed0cdaed;
const version = 2;
const metaBytes = 64;
const checkedBytes = 56;
/** The smallest and largest page sizes that bbolt supports. */
const pageBytesMin = 1024;
const pageBytesMax = 1024 << 15;
const twoTo32 = 0x1_0000_0000;

/** A row of a bucket. */
export interface BoltRow {
  readonly key: Key;
  readonly value: Buffer;
}

/** The fields of a meta page. */
export interface Meta {
  readonly pageBytes: number;
  /** Root page of the tree that lists the buckets. */
  readonly rootPage: number;
  readonly freelistPage: number;
  /** Number of pages in the file, including free ones. */
  readonly pageCount: number;
  readonly transaction: number;
}

/** Writes the meta page `id`, 0 or 1, into the first bytes of `page`. */
export function writeMeta(page: Buffer, id: number, meta: Meta): void {
  writeHeader(page, { id, flags: PageFlag.meta, count: 0, overflow: 0 });
  const body = page.subarray(headerBytes);
  body.writeUInt32LE(magic, 0);
  body.writeUInt32LE(version, 4);
  body.writeUInt32LE(meta.pageBytes, 8);
  writeUint64(body, meta.rootPage, 16);
  writeUint64(body, meta.freelistPage, 32);
  writeUint64(body, meta.pageCount, 40);
  writeUint64(body, meta.transaction, 48);
  body.writeBigUInt64LE(fnv1a(body.subarray(0, checkedBytes)), checkedBytes);
}

/** Parses a meta page. Returns undefined if it is invalid. */
export function readMeta(page: Buffer): Meta | undefined {
  const body = page.subarray(headerBytes, headerBytes + metaBytes);
  const isMeta = body.length === metaBytes && body.readUInt32LE(0) === magic && body.readUInt32LE(4) === version;
  if (!isMeta || body.readBigUInt64LE(checkedBytes) !== fnv1a(body.subarray(0, checkedBytes))) return undefined;
  const size = body.readUInt32LE(8);
  if (size < pageBytesMin || size > pageBytesMax || (size & (size - 1)) !== 0) return undefined;
  return {
    pageBytes: size,
    rootPage: readUint64(body, 16),
    freelistPage: readUint64(body, 32),
    pageCount: readUint64(body, 40),
    transaction: readUint64(body, 48),
  };
}

/** Whether the first bytes of a file (at least 20) contain bbolt's magic number. */
export function isBoltFile(head: Buffer): boolean {
  return head.length >= headerBytes + 4 && head.readUInt32LE(headerBytes) === magic;
}

export interface PageHeader {
  readonly id: number;
  readonly flags: number;
  readonly count: number;
  readonly overflow: number;
}

export function writeHeader(page: Buffer, { id, flags, count, overflow }: PageHeader): void {
  writeUint64(page, id, 0);
  page.writeUInt16LE(flags, 8);
  page.writeUInt16LE(count, 10);
  page.writeUInt32LE(overflow, 12);
}

export function readHeader(page: Buffer): PageHeader {
  return {
    id: readUint64(page, 0),
    flags: page.readUInt16LE(8),
    count: page.readUInt16LE(10),
    overflow: page.readUInt32LE(12),
  };
}

/** Values above 2^53 are rounded, but still exceed every valid page ID. */
export function readUint64(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at + 4) * twoTo32 + bytes.readUInt32LE(at);
}

export function writeUint64(bytes: Buffer, value: number, at: number): void {
  bytes.writeUInt32LE(value >>> 0, at);
  bytes.writeUInt32LE(Math.floor(value / twoTo32), at + 4);
}

/** Computes 64-bit FNV-1a. */
function fnv1a(bytes: Buffer): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of bytes) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}
