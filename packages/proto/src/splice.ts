/**
 * Fast encoders for range, put, delete, transaction and watch responses. They splice in pre-encoded
 * KeyValues and events. Sizes are computed first, so each response takes one allocation and each
 * byte is copied once. The output is identical to that of the generated codecs.
 */
import { unreachable } from '@quorate/base';
import { type StoreIdentity, WatchResponse } from './gen/etcdserverpb.ts';
import {
  type HeaderPrefix,
  noPrefix,
  sizeHeader,
  sizeId,
  sizeMessages,
  sizeNumber,
  writeFlag,
  writeHeader,
  writeId,
  writeMessages,
  writeNumber,
} from './splice-pieces.ts';
import { sizeDelimited, sizeString, sizeUint32 } from './wire.ts';
import { Writer } from './writer.ts';

/** Encoded KeyValues in the order of their response. */
export type ResponseRows = readonly (Buffer | PackedRows)[];

/** The tags of `RangeResponse.kvs` and `DeleteRangeResponse.prev_kvs`. */
const rowTags = { kvs: 18, prevKvs: 26 } as const;
export type RowsField = keyof typeof rowTags;

/** Consecutive rows in one buffer, encoded as elements of `field`. A buffer per row takes about 160 bytes more each. */
export class PackedRows {
  readonly encoded: Buffer;
  readonly count: number;
  /** The total size of the KeyValues, without their tags and lengths. */
  readonly recordBytes: number;

  constructor(rows: readonly Buffer[], field: RowsField) {
    const writer = new Writer(sizeMessages(rows));
    writeMessages(writer, rowTags[field], rows);
    this.encoded = writer.finish();
    this.count = rows.length;
    this.recordBytes = rows.reduce((sum, row) => sum + row.length, 0);
  }
}

/** Fields of a range response. */
export interface RangeParts {
  readonly revision: number;
  readonly kvs: ResponseRows;
  readonly more: boolean;
  readonly count: number;
}

/** Fields of a put response. `prevKv` is an encoded KeyValue. */
export interface PutParts {
  readonly revision: number;
  readonly prevKv: Buffer | undefined;
}

/** Fields of a delete response. */
export interface DeleteRangeParts {
  readonly revision: number;
  readonly deleted: number;
  readonly prevKvs: ResponseRows;
}

/** Fields of a transaction response. `revision` is only written to the outermost header. */
export interface TxnParts {
  readonly revision: number;
  readonly succeeded: boolean;
  readonly responses: readonly OpParts[];
}

/** The result of one operation in a transaction. */
export type OpParts =
  | ({ readonly op: 'range' } & RangeParts)
  | ({ readonly op: 'put' } & PutParts)
  | ({ readonly op: 'deleteRange' } & DeleteRangeParts)
  | ({ readonly op: 'txn' } & TxnParts);

/**
 * Fields of a watch response. `events` are encoded Events. A `watchId` of -1n addresses the whole
 * stream.
 */
export interface WatchParts {
  readonly revision: number;
  readonly watchId: bigint;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly compactRevision: number;
  readonly cancelReason: string;
  readonly fragment: boolean;
  readonly events: readonly Buffer[];
  readonly storeIdentity?: StoreIdentity | undefined;
}

/** Adds the header prefix of a top-level response. */
export interface WithHeader {
  readonly headerPrefix: HeaderPrefix;
}

// Tags of the ResponseOp fields.
const opTags = { range: 10, put: 18, deleteRange: 26, txn: 34 } as const;

/** Encodes a header-only response, such as CompactionResponse. Revision 0 is omitted. */
export function encodeHeaderResponse(parts: WithHeader & { readonly revision: number }): Buffer {
  const { headerPrefix, revision } = parts;
  const writer = new Writer(sizeHeader(headerPrefix, revision));
  writeHeader(writer, headerPrefix, revision);
  return writer.finish();
}

/** Encodes a RangeResponse. */
export function encodeRangeResponse(parts: WithHeader & RangeParts): Buffer {
  const writer = new Writer(sizeRange(parts.headerPrefix, parts));
  writeRange(writer, parts.headerPrefix, parts);
  return writer.finish();
}

/**
 * Encodes the start of a RangeResponse that is too large to encode in one event loop iteration. The
 * head, any number of pieces and the tail concatenate to the full message.
 */
export function encodeRangeHead({ headerPrefix, revision }: WithHeader & Pick<RangeParts, 'revision'>): Buffer {
  const writer = new Writer(sizeHeader(headerPrefix, revision));
  writeHeader(writer, headerPrefix, revision);
  return writer.finish();
}

/** Key-values of a RangeResponse; see {@link encodeRangeHead}. */
export function encodeRangePiece(kvs: readonly Buffer[]): Buffer {
  const writer = new Writer(sizeMessages(kvs));
  writeMessages(writer, 18, kvs);
  return writer.finish();
}

/** Returns the size of the tag and length prefix of a `length`-byte KeyValue in a RangeResponse. */
export function sizeRangeRowHead(length: number): number {
  return 1 + sizeUint32(length);
}

/** Writes the tag and length prefix of a KeyValue. The caller appends the KeyValue itself. */
export function writeRangeRowHead(target: Buffer, at: number, length: number): void {
  target[at] = 18;
  let next = at + 1;
  let rest = length;
  for (; rest > 0x7f; rest >>>= 7) target[next++] = (rest & 0x7f) | 0x80;
  target[next] = rest;
}

/** The end of a RangeResponse; see {@link encodeRangeHead}. */
export function encodeRangeTail({ more, count }: Pick<RangeParts, 'more' | 'count'>): Buffer {
  const writer = new Writer((more ? 2 : 0) + sizeNumber(count));
  writeFlag(writer, 24, more);
  writeNumber(writer, 32, count);
  return writer.finish();
}

/** Wraps an encoded RangeResponse, or part of one, in a RangeStreamResponse. */
export function encodeRangeStreamResponse(rangeResponse: Buffer): Buffer {
  const writer = new Writer(1 + sizeDelimited(rangeResponse.length));
  writer.byte(10);
  writer.bytes(rangeResponse);
  return writer.finish();
}

/** Encodes a PutResponse. */
export function encodePutResponse(parts: WithHeader & PutParts): Buffer {
  const writer = new Writer(sizePut(parts.headerPrefix, parts));
  writePut(writer, parts.headerPrefix, parts);
  return writer.finish();
}

/** Encodes a DeleteRangeResponse. */
export function encodeDeleteRangeResponse(parts: WithHeader & DeleteRangeParts): Buffer {
  const writer = new Writer(sizeDeleteRange(parts.headerPrefix, parts));
  writeDeleteRange(writer, parts.headerPrefix, parts);
  return writer.finish();
}

/** Encodes a TxnResponse, including nested responses. */
export function encodeTxnResponse(parts: WithHeader & TxnParts): Buffer {
  const writer = new Writer(sizeTxn(parts.headerPrefix, parts.revision, parts));
  writeTxn(writer, parts.headerPrefix, parts.revision, parts);
  return writer.finish();
}

/** Encodes a WatchResponse. */
export function encodeWatchResponse(parts: WithHeader & WatchParts): Buffer {
  const { headerPrefix, revision, watchId, created, canceled, compactRevision, cancelReason, fragment, events } = parts;
  let size = sizeHeader(headerPrefix, revision) + sizeId(watchId) + sizeNumber(compactRevision) + sizeMessages(events);
  if (cancelReason !== '') size += 1 + sizeString(cancelReason);
  size += (created ? 2 : 0) + (canceled ? 2 : 0) + (fragment ? 2 : 0);
  const writer = new Writer(size);
  writeHeader(writer, headerPrefix, revision);
  writeId(writer, 16, watchId);
  writeFlag(writer, 24, created);
  writeFlag(writer, 32, canceled);
  writeNumber(writer, 40, compactRevision);
  if (cancelReason !== '') {
    writer.byte(50);
    writer.string(cancelReason);
  }
  writeFlag(writer, 56, fragment);
  writeMessages(writer, 90, events);
  const { storeIdentity } = parts;
  if (storeIdentity === undefined) return writer.finish();
  // Only a create response has this last field, so the generated codec is fast enough.
  return Buffer.concat([writer.finish(), WatchResponse.encode(WatchResponse.create({ storeIdentity }))]);
}

/** Encodes an Event from encoded KeyValues. `type` is an EventEventType value. */
export function encodeEvent(type: number, kv: Buffer, prevKv: Buffer | undefined): Buffer {
  const prevSize = prevKv === undefined ? 0 : 1 + sizeDelimited(prevKv.length);
  const writer = new Writer((type === 0 ? 0 : 2) + 1 + sizeDelimited(kv.length) + prevSize);
  if (type !== 0) {
    writer.byte(8);
    writer.byte(type);
  }
  writer.byte(18);
  writer.bytes(kv);
  if (prevKv !== undefined) {
    writer.byte(26);
    writer.bytes(prevKv);
  }
  return writer.finish();
}

// ---- the four operations

function sizeRange(prefix: HeaderPrefix, parts: RangeParts): number {
  return sizeHeader(prefix, parts.revision) + sizeRows(parts.kvs) + (parts.more ? 2 : 0) + sizeNumber(parts.count);
}

function writeRange(writer: Writer, prefix: HeaderPrefix, parts: RangeParts): void {
  writeHeader(writer, prefix, parts.revision);
  writeRows(writer, rowTags.kvs, parts.kvs);
  writeFlag(writer, 24, parts.more);
  writeNumber(writer, 32, parts.count);
}

function sizePut(prefix: HeaderPrefix, parts: PutParts): number {
  const prevSize = parts.prevKv === undefined ? 0 : 1 + sizeDelimited(parts.prevKv.length);
  return sizeHeader(prefix, parts.revision) + prevSize;
}

function writePut(writer: Writer, prefix: HeaderPrefix, parts: PutParts): void {
  writeHeader(writer, prefix, parts.revision);
  if (parts.prevKv === undefined) return;
  writer.byte(18);
  writer.bytes(parts.prevKv);
}

function sizeDeleteRange(prefix: HeaderPrefix, parts: DeleteRangeParts): number {
  return sizeHeader(prefix, parts.revision) + sizeNumber(parts.deleted) + sizeRows(parts.prevKvs);
}

function writeDeleteRange(writer: Writer, prefix: HeaderPrefix, parts: DeleteRangeParts): void {
  writeHeader(writer, prefix, parts.revision);
  writeNumber(writer, 16, parts.deleted);
  writeRows(writer, rowTags.prevKvs, parts.prevKvs);
}

function sizeRows(rows: ResponseRows): number {
  let size = 0;
  for (const row of rows) size += row instanceof PackedRows ? row.encoded.length : 1 + sizeDelimited(row.length);
  return size;
}

function writeRows(writer: Writer, tag: number, rows: ResponseRows): void {
  for (const row of rows) {
    if (row instanceof PackedRows) {
      writer.raw(row.encoded);
    } else {
      writer.byte(tag);
      writer.bytes(row);
    }
  }
}

function sizeTxn(prefix: HeaderPrefix, revision: number, parts: TxnParts): number {
  let size = sizeHeader(prefix, revision) + (parts.succeeded ? 2 : 0);
  for (const op of parts.responses) {
    const inner = sizeOp(op);
    size += 1 + sizeDelimited(1 + sizeUint32(inner) + inner);
  }
  return size;
}

function writeTxn(writer: Writer, prefix: HeaderPrefix, revision: number, parts: TxnParts): void {
  writeHeader(writer, prefix, revision);
  writeFlag(writer, 16, parts.succeeded);
  for (const op of parts.responses) {
    const inner = sizeOp(op);
    writer.byte(26);
    writer.uint32(1 + sizeUint32(inner) + inner);
    writeOp(writer, op, inner);
  }
}

function sizeOp(op: OpParts): number {
  switch (op.op) {
    case 'range':
      return sizeRange(noPrefix, op);
    case 'put':
      return sizePut(noPrefix, op);
    case 'deleteRange':
      return sizeDeleteRange(noPrefix, op);
    case 'txn':
      return sizeTxn(noPrefix, 0, op);
    default:
      return unreachable(op);
  }
}

/** Writes a ResponseOp, using the oneof field for the operation's type. */
function writeOp(writer: Writer, op: OpParts, size: number): void {
  writer.byte(opTags[op.op]);
  writer.uint32(size);
  switch (op.op) {
    case 'range':
      writeRange(writer, noPrefix, op);
      break;
    case 'put':
      writePut(writer, noPrefix, op);
      break;
    case 'deleteRange':
      writeDeleteRange(writer, noPrefix, op);
      break;
    case 'txn':
      writeTxn(writer, noPrefix, 0, op);
      break;
    default:
      unreachable(op);
  }
}
