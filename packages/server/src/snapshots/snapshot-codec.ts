/**
 * Encodes and decodes the snapshots that members send to each other (backups use a different
 * format). The format is logical, with the rows of all buckets in order, so it is independent of
 * the storage engine. Every frame has its own checksum.
 *
 * | part    | bytes | content                                            |
 * |---------|-------|----------------------------------------------------|
 * | magic   | 8     | "QRMSNAP1", once                                   |
 * | frame   | 1     | kind: 1 header, 2 rows, 3 trailer                  |
 * |         | 4     | payload length, little endian                      |
 * |         | 4     | CRC-32C of kind, length and payload, little endian |
 * |         | n     | payload: snappb Header, Rows or Trailer            |
 *
 * A snapshot has one header, any number of row frames and one trailer. The trailer holds the row
 * and byte counts and a chained checksum, which detects missing, duplicated and reordered frames.
 */
import { allBuckets, type BackendView, type Bucket, type Row as StoredPair } from '@quorate/backend';
import { type Clock, CorruptionError, type Key, keyFromBytes, keyToBytes } from '@quorate/base';
import { Header, Row, Rows, sizeDelimited, Trailer, Writer } from '@quorate/proto';
import { stepBytesMax, viewSteps } from './view-steps.ts';

export type Checksum = (bytes: Uint8Array, seed: number) => number;

const magic = Buffer.from('QRMSNAP1', 'latin1');
const frameHeaderBytes = 9;
/** Maximum frame size, about one read step. A larger row gets its own frame. */
const frameBytesTarget = stepBytesMax + 16 * 1024;
/** Largest frame that a receiver accepts: one row from the largest request, plus headroom. */
const frameBytesMax = 64 * 1024 * 1024;

/** Protobuf tag of field 1 of snappb.Rows, needed because rows are encoded one at a time. */
const rowsFieldTag = 10;

const FrameKind = { header: 1, rows: 2, trailer: 3 } as const;

export interface EncodeOptions {
  readonly checksum: Checksum;
  readonly clock: Pick<Clock, 'nowMs'>;
  /** Awaited after each read step, so that a large store never blocks the event loop. */
  readonly pause: () => Promise<void>;
}

/** Encodes everything in `view`. */
export async function* encodeSnapshot(
  view: BackendView,
  header: Header,
  { checksum, clock, pause }: EncodeOptions,
): AsyncGenerator<Buffer> {
  const writer = new FrameWriter(checksum);
  yield magic;
  yield writer.frame(FrameKind.header, Header.encode(header));
  for (const bucket of allBuckets) {
    const name = Buffer.from(bucket.name, 'latin1');
    const add = ({ key, value }: StoredPair): void => writer.add({ bucket: name, key: keyToBytes(key), value });
    for (const _ of viewSteps(view, bucket, clock, add)) {
      yield* writer.takeFull();
      await pause();
    }
  }
  yield* writer.takeAll();
  yield writer.trailer();
}

/** Builds frames, copying each row only once, directly into the output buffer. */
class FrameWriter {
  readonly #checksum: Checksum;
  /** The frame being filled. Its header is not written yet. */
  #open: Writer | undefined;
  #full: Buffer[] = [];
  #rows = 0;
  #bytes = 0;
  #chain = 0;

  constructor(checksum: Checksum) {
    this.#checksum = checksum;
  }

  frame(kind: number, payload: Buffer): Buffer {
    const frame = Buffer.allocUnsafe(frameHeaderBytes + payload.length);
    payload.copy(frame, frameHeaderBytes);
    return this.#seal(kind, frame);
  }

  /** Adds a row without retaining its value. */
  add(row: Row): void {
    const rowBytes = Row.size(row);
    const neededBytes = 1 + sizeDelimited(rowBytes);
    if (this.#open !== undefined && this.#open.pos + neededBytes > this.#open.buffer.length) this.#close();
    this.#open ??= beginFrame(neededBytes);
    this.#open.byte(rowsFieldTag);
    this.#open.uint32(rowBytes);
    Row.write(row, this.#open);
    this.#rows++;
  }

  /** Removes and returns the completed frames. */
  takeFull(): Buffer[] {
    const full = this.#full;
    this.#full = [];
    return full;
  }

  takeAll(): Buffer[] {
    this.#close();
    return this.takeFull();
  }

  trailer(): Buffer {
    const trailer = Trailer.create({ rows: this.#rows, bytes: this.#bytes, crc: this.#chain });
    return this.frame(FrameKind.trailer, Trailer.encode(trailer));
  }

  #close(): void {
    if (this.#open === undefined) return;
    const { buffer, pos } = this.#open;
    this.#open = undefined;
    this.#full.push(this.#seal(FrameKind.rows, buffer.subarray(0, pos)));
  }

  /** Writes the header before the payload of `frame`. */
  #seal(kind: number, frame: Buffer): Buffer {
    const payloadBytes = frame.length - frameHeaderBytes;
    frame[0] = kind;
    frame.writeUInt32LE(payloadBytes, 1);
    frame.writeUInt32LE(frameChecksum(frame, payloadBytes, this.#checksum), 5);
    this.#bytes += frame.length;
    this.#chain = this.#checksum(frame.subarray(0, frameHeaderBytes), this.#chain);
    return frame;
  }
}

/** Allocates a frame that can hold at least a row of `rowBytes`. */
function beginFrame(rowBytes: number): Writer {
  const writer = new Writer(Math.max(frameBytesTarget, frameHeaderBytes + rowBytes));
  writer.pos = frameHeaderBytes;
  return writer;
}

function frameChecksum(frame: Buffer, payloadBytes: number, checksum: Checksum): number {
  const head = checksum(frame.subarray(0, 5), 0);
  return checksum(frame.subarray(frameHeaderBytes, frameHeaderBytes + payloadBytes), head);
}

/** One decoded row, with its bucket resolved. */
export interface SnapshotRow {
  readonly bucket: Bucket;
  readonly key: Key;
  readonly value: Buffer;
}

/** Receives the decoded parts of a snapshot, in stream order. */
export interface SnapshotSink {
  onHeader(header: Header): void;
  onRows(rows: readonly SnapshotRow[]): void;
}

/**
 * Decodes a snapshot from chunks of any size, verifying each frame before passing it to the sink.
 * Throws CorruptionError for invalid data; {@link finish} throws if the snapshot is truncated.
 */
export class SnapshotDecoder {
  readonly #sink: SnapshotSink;
  readonly #checksum: Checksum;
  readonly #paddingBytesMax: number;
  #padding = 0;
  #pending: Buffer = Buffer.alloc(0);
  #offset = 0;
  #at: 'magic' | 'header' | 'rows' | 'done' = 'magic';
  #rows = 0;
  #bytes = 0;
  #chain = 0;

  /**
   * Accepts up to `paddingBytesMax` zero bytes after the trailer, because backup files are padded.
   */
  constructor(sink: SnapshotSink, checksum: Checksum, paddingBytesMax = 0) {
    this.#sink = sink;
    this.#checksum = checksum;
    this.#paddingBytesMax = paddingBytesMax;
  }

  push(chunk: Buffer): void {
    this.#pending = this.#pending.length === 0 ? chunk : Buffer.concat([this.#pending, chunk]);
    if (this.#at === 'magic' && !this.#takeMagic()) return;
    while (this.#at !== 'done' && this.#takeFrame()) {
      /* each call consumes one frame */
    }
    if (this.#at === 'done') this.#takePadding();
  }

  finish(): void {
    if (this.#at !== 'done') this.#throwCorrupt('snapshot is truncated');
  }

  #takeMagic(): boolean {
    if (this.#pending.length < magic.length) return false;
    if (!this.#pending.subarray(0, magic.length).equals(magic)) this.#throwCorrupt('not a snapshot');
    this.#take(magic.length);
    this.#at = 'header';
    return true;
  }

  #takeFrame(): boolean {
    if (this.#pending.length < frameHeaderBytes) return false;
    const kind = this.#pending[0]!;
    const length = this.#pending.readUInt32LE(1);
    if (length > frameBytesMax) this.#throwCorrupt('frame too large');
    const total = frameHeaderBytes + length;
    if (this.#pending.length < total) return false;
    const frame = this.#pending.subarray(0, total);
    if (frameChecksum(frame, length, this.#checksum) !== frame.readUInt32LE(5))
      this.#throwCorrupt('frame checksum mismatch');
    this.#onFrame(kind, frame.subarray(frameHeaderBytes));
    this.#bytes += total;
    this.#chain = this.#checksum(frame.subarray(0, frameHeaderBytes), this.#chain);
    this.#take(total);
    return true;
  }

  #takePadding(): void {
    this.#padding += this.#pending.length;
    const isPadding = this.#padding <= this.#paddingBytesMax && this.#pending.every((byte) => byte === 0);
    if (!isPadding) this.#throwCorrupt('unexpected bytes after the end of the snapshot');
    this.#take(this.#pending.length);
  }

  #onFrame(kind: number, payload: Buffer): void {
    if (kind === FrameKind.header && this.#at === 'header') {
      this.#sink.onHeader(Header.decode(payload));
      this.#at = 'rows';
    } else if (kind === FrameKind.rows && this.#at === 'rows') {
      const rows = Rows.decode(payload).rows.map((row) => this.#resolve(row));
      this.#rows += rows.length;
      this.#sink.onRows(rows);
    } else if (kind === FrameKind.trailer && this.#at === 'rows') {
      const trailer = Trailer.decode(payload);
      const isComplete = trailer.rows === this.#rows && trailer.bytes === this.#bytes && trailer.crc === this.#chain;
      if (!isComplete) this.#throwCorrupt('frames are missing');
      this.#at = 'done';
    } else {
      this.#throwCorrupt('frame out of order');
    }
  }

  /** Copies the value, because rows outlive the chunk. */
  #resolve(row: Row): SnapshotRow {
    const bucket = bucketsByName.get(keyFromBytes(row.bucket));
    if (bucket === undefined) this.#throwCorrupt('unknown bucket');
    return { bucket, key: keyFromBytes(row.key), value: Buffer.from(row.value) };
  }

  #take(bytes: number): void {
    this.#pending = this.#pending.subarray(bytes);
    this.#offset += bytes;
  }

  #throwCorrupt(reason: string): never {
    throw new CorruptionError('snapshot', reason, { offset: this.#offset });
  }
}

const bucketsByName: ReadonlyMap<string, Bucket> = new Map(allBuckets.map((bucket) => [bucket.name, bucket]));
