/**
 * Writes the response header and simple fields for the hand-written encoders. Most of the header
 * only changes with the term, so it is encoded once per term.
 */
import { ResponseHeader } from './gen/etcdserverpb.ts';
import { emptyBytes, sizeBigint, sizeDelimited, sizeInt64 } from './wire.ts';
import { Writer } from './writer.ts';

/** The pre-encoded response header fields that are constant within a term. */
export interface HeaderPrefix {
  /** Fields 1 and 2: the cluster and member ids. The revision, field 3, is written after them. */
  readonly ids: Buffer;
  /** Field 4: the Raft term. */
  readonly term: Buffer;
  /** The decoded header, with revision 0. */
  readonly header: Readonly<ResponseHeader>;
}

/**
 * The prefix for operations inside a transaction. As in etcd, their headers contain only the
 * revision.
 */
export const noPrefix: HeaderPrefix = { ids: emptyBytes, term: emptyBytes, header: ResponseHeader.create() };

/** Encodes the constant header fields. The result can be cached until the term changes. */
export function encodeHeaderPrefix(header: {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly raftTerm: number;
}): HeaderPrefix {
  const { clusterId, memberId, raftTerm } = header;
  const ids = new Writer(sizeId(clusterId) + sizeId(memberId));
  writeId(ids, 8, clusterId);
  writeId(ids, 16, memberId);
  const term = new Writer(sizeNumber(raftTerm));
  writeNumber(term, 32, raftTerm);
  return { ids: ids.finish(), term: term.finish(), header: ResponseHeader.create(header) };
}

/** Returns the encoded size of the header field, which is written even if it is empty. */
export function sizeHeader(prefix: HeaderPrefix, revision: number): number {
  return 1 + sizeDelimited(sizeHeaderBody(prefix, revision));
}

/** Writes the header as field 1 of a response. Revision 0 is omitted. */
export function writeHeader(writer: Writer, prefix: HeaderPrefix, revision: number): void {
  writer.byte(10);
  writer.uint32(sizeHeaderBody(prefix, revision));
  writer.raw(prefix.ids);
  writeNumber(writer, 24, revision);
  writer.raw(prefix.term);
}

function sizeHeaderBody(prefix: HeaderPrefix, revision: number): number {
  return prefix.ids.length + sizeNumber(revision) + prefix.term.length;
}

// ---- fields with one-byte tags, omitted at their default value

/** Returns the encoded size of a 64-bit number, including its tag. */
export function sizeNumber(value: number): number {
  return value === 0 ? 0 : 1 + sizeInt64(value);
}

/** Writes a 64-bit number with its tag. */
export function writeNumber(writer: Writer, tag: number, value: number): void {
  if (value === 0) return;
  writer.byte(tag);
  writer.int64(value);
}

/** Returns the encoded size of a 64-bit id, including its tag. */
export function sizeId(value: bigint): number {
  return value === 0n ? 0 : 1 + sizeBigint(value);
}

/** Writes a 64-bit id with its tag. */
export function writeId(writer: Writer, tag: number, value: bigint): void {
  if (value === 0n) return;
  writer.byte(tag);
  writer.bigint(value);
}

/** Writes a bool with its tag (two bytes) if it is true. */
export function writeFlag(writer: Writer, tag: number, value: boolean): void {
  if (!value) return;
  writer.byte(tag);
  writer.byte(1);
}

/** Returns the total size of pre-encoded messages, including tags and length prefixes. */
export function sizeMessages(messages: readonly Buffer[]): number {
  let size = 0;
  for (const message of messages) size += 1 + sizeDelimited(message.length);
  return size;
}

/** Writes pre-encoded messages, each with a tag and length prefix. */
export function writeMessages(writer: Writer, tag: number, messages: readonly Buffer[]): void {
  for (const message of messages) {
    writer.byte(tag);
    writer.bytes(message);
  }
}
