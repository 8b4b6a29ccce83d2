/**
 * The framing between an application and the thread of its member. The frames of one turn are
 * copied into one buffer, which is transferred. A frame is a header followed by its payload:
 *
 *   kind u8 | flags u8 | path u16 | call ID u32 | payload length u32 | amount f64
 */

/** The frames of a turn, followed by the values of those that carry one, in order. */
export type Batch = readonly [frames: Uint8Array<ArrayBuffer>, ...values: unknown[]];

export const FrameKind = {
  /** Gives the path in its payload the next number, starting at 0. */
  path: 0,
  /** These three start a call. `amount` is its timeout in milliseconds, or NaN. */
  unary: 1,
  serverStream: 2,
  bidiStream: 3,
  /** A message of a stream, in either direction. */
  message: 4,
  /** The end of a stream's requests or responses. */
  end: 5,
  /** Cancels a call, or releases its held response. An `amount` other than 0 requests a `canceled` frame. */
  close: 6,
  /** Lets a stream send `amount` more bytes. */
  credit: 7,
  response: 8,
  /** A response that counts toward the member's memory budget until the call is closed. */
  heldResponse: 9,
  /** Fails a call. Its value is the error. */
  failure: 10,
  /** Its value is an event of the replica. */
  event: 11,
  /** Acknowledges a `close` frame, and repeats its `amount`. Version 1 never requests it. */
  canceled: 12,
  /** Its value is a `TableGrant`. */
  grant: 13,
} as const;
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind];

/** The sending side of a thread's message port. */
export interface BatchPort {
  /** Sends `batch`, and takes ownership of its buffer. */
  post(batch: Batch): void;
}

const headerBytes = 20;
/** A decoded message keeps its whole batch in memory, so batches are no larger than a socket's read. */
const batchBytesMax = 64 * 1024;
const noPayload: Uint8Array = new Uint8Array(0);

export class FrameWriter {
  readonly #port: BatchPort;
  readonly #onFirstFrame: () => void;
  readonly #bytes = new Uint8Array(batchBytesMax);
  readonly #view = new DataView(this.#bytes.buffer);
  #length = 0;
  #values: unknown[] = [];
  #isFlushDue = false;

  /** `onFirstFrame` must arrange for a call of {@link flush} at the end of the turn. */
  constructor(port: BatchPort, onFirstFrame: () => void) {
    this.#port = port;
    this.#onFirstFrame = onFirstFrame;
  }

  /** Adds a frame. The caller keeps `payload`. */
  write(kind: FrameKind, id: number, payload: Uint8Array = noPayload, amount = 0, path = 0, flags = 0): void {
    const frameBytes = headerBytes + payload.length;
    if (frameBytes > batchBytesMax) {
      this.writeAlone(kind, id, [payload], amount, path, flags);
      return;
    }
    if (this.#length + frameBytes > batchBytesMax) this.#post();
    const at = this.#length;
    writeHeader(this.#view, at, kind, id, payload.length, amount, path, flags);
    this.#bytes.set(payload, at + headerBytes);
    this.#length = at + frameBytes;
    this.#requestFlush();
  }

  /** Sends a large frame in a separate batch, so that its pieces are copied only once. */
  writeAlone(kind: FrameKind, id: number, pieces: readonly Uint8Array[], amount = 0, path = 0, flags = 0): void {
    const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
    const frame = new Uint8Array(headerBytes + length);
    writeHeader(new DataView(frame.buffer), 0, kind, id, length, amount, path, flags);
    let at = headerBytes;
    for (const piece of pieces) {
      frame.set(piece, at);
      at += piece.length;
    }
    this.#postAlone(frame);
  }

  /** Sends a large frame without copying it. It takes the ArrayBuffer of `payload`, and the space before it. */
  handOver(kind: FrameKind, id: number, payload: Uint8Array): void {
    const buffer = payload.buffer as ArrayBuffer;
    const at = payload.byteOffset - headerBytes;
    writeHeader(new DataView(buffer), at, kind, id, payload.length, 0, 0, 0);
    this.#postAlone(new Uint8Array(buffer, at, headerBytes + payload.length));
  }

  /** Adds a frame with a value that structured cloning preserves. */
  writeValue(kind: FrameKind, id: number, value: unknown): void {
    this.write(kind, id);
    this.#values.push(value);
  }

  flush(): void {
    this.#isFlushDue = false;
    this.#post();
  }

  #requestFlush(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#onFirstFrame();
  }

  #postAlone(frame: Uint8Array<ArrayBuffer>): void {
    this.#post();
    this.#port.post([frame]);
    this.#requestFlush();
  }

  #post(): void {
    if (this.#length === 0) return;
    const batch: Batch = [this.#bytes.slice(0, this.#length), ...this.#values];
    this.#length = 0;
    if (batch.length > 1) this.#values = [];
    this.#port.post(batch);
  }
}

/** A cursor over the frames of a batch. Its fields describe the current frame. */
export class FrameReader {
  kind: FrameKind = FrameKind.path;
  id = 0;
  private readonly batch: Batch;
  private readonly bytes: Buffer;
  private readonly view: DataView;
  private start = 0;
  private end = 0;
  private valueIndex = 0;

  constructor(batch: Batch) {
    const { buffer, byteOffset, length } = batch[0];
    this.batch = batch;
    this.bytes = Buffer.from(buffer, byteOffset, length);
    this.view = new DataView(buffer, byteOffset, length);
  }

  get flags(): number {
    return this.view.getUint8(this.start + 1);
  }

  get path(): number {
    return this.view.getUint16(this.start + 2, true);
  }

  get amount(): number {
    return this.view.getFloat64(this.start + 12, true);
  }

  /** A view of the batch, which nothing modifies. */
  get payload(): Buffer {
    return this.bytes.subarray(this.start + headerBytes, this.end);
  }

  /**
   * Returns the payload in memory that no other payload shares, because the application may transfer
   * it to another thread.
   */
  isolatedPayload(): Buffer {
    const { payload, batch, bytes } = this;
    // Frames with a value have no payload.
    if (bytes.length === payload.length + batch.length * headerBytes) return payload;
    const copy = Buffer.allocUnsafeSlow(payload.length);
    copy.set(payload);
    return copy;
  }

  get value(): unknown {
    return this.batch[this.valueIndex];
  }

  /** Moves to the next frame. Returns false after the last. */
  next(): boolean {
    const { view, end: start } = this;
    if (start === this.bytes.length) return false;
    this.start = start;
    this.kind = view.getUint8(start) as FrameKind;
    this.id = view.getUint32(start + 4, true);
    this.end = start + headerBytes + view.getUint32(start + 8, true);
    if (this.kind === FrameKind.failure || this.kind === FrameKind.event || this.kind === FrameKind.grant)
      this.valueIndex++;
    return true;
  }
}

function writeHeader(
  view: DataView,
  at: number,
  kind: FrameKind,
  id: number,
  length: number,
  amount: number,
  path: number,
  flags: number,
): void {
  view.setUint8(at, kind);
  view.setUint8(at + 1, flags);
  view.setUint16(at + 2, path, true);
  view.setUint32(at + 4, id, true);
  view.setUint32(at + 8, length, true);
  view.setFloat64(at + 12, amount, true);
}
