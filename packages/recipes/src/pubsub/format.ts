/**
 * The keys and values of pub/sub. A channel's value is the messages of one write, each with a
 * header: its kind (1 byte), its position in the write and its length (4 bytes each, big-endian).
 */
import { encodeJson, textCodec } from '@quorate/client/internal';

export const channelPrefix = 'pubsub/channels/';
export const publisherPrefix = 'pubsub/publishers/';

/** JSON text, or the bytes of a binary message. */
export type Payload = string | Buffer;

export interface Frame {
  /** Orders the messages of one write across its channels. */
  readonly position: number;
  readonly payload: Payload;
}

const Kind = { json: 0, binary: 1 } as const;
const headerBytes = 9;

/** Serializes a message, so that the caller can modify it afterward. */
export function toPayload(message: unknown): Payload {
  return message instanceof Uint8Array ? Buffer.from(message) : encodeJson(message, 'message');
}

export function fromPayload(payload: Payload): unknown {
  return typeof payload === 'string' ? JSON.parse(payload) : payload;
}

export function encodeFrames(frames: readonly Frame[]): Buffer {
  const value = Buffer.allocUnsafe(
    frames.reduce((sum, { payload }) => sum + headerBytes + Buffer.byteLength(payload), 0),
  );
  let offset = 0;
  for (const { position, payload } of frames) {
    const isJson = typeof payload === 'string';
    const start = offset + headerBytes;
    const length = isJson ? value.write(payload, start) : payload.copy(value, start);
    value[offset] = isJson ? Kind.json : Kind.binary;
    value.writeUInt32BE(position, offset + 1);
    value.writeUInt32BE(length, offset + 5);
    offset = start + length;
  }
  return value;
}

/** Throws if the value is malformed. Binary payloads are copies. */
export function decodeFrames(value: Buffer): Frame[] {
  const frames: Frame[] = [];
  for (let offset = 0; offset < value.length; ) {
    const kind = value[offset]!;
    const start = offset + headerBytes;
    const end = start > value.length ? start : start + value.readUInt32BE(offset + 5);
    if (kind > Kind.binary || end > value.length) throw new RangeError('it was not written by publish');
    const bytes = value.subarray(start, end);
    const payload = kind === Kind.json ? textCodec.decode(bytes) : Buffer.from(bytes);
    frames.push({ position: value.readUInt32BE(offset + 1), payload });
    offset = end;
  }
  return frames;
}
