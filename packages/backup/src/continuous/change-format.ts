/**
 * The format of a change file: a text header that ends with an empty line, followed by frames.
 *
 *   quorate changes 1
 *   cluster cdf818194e3a8c32
 *   after 12345
 *   begun 2026-12-22T06:48:00.000Z
 *   crc32 5c0f1b2a
 *
 * | bytes of a frame | content, little endian |
 * |---|---|
 * | 0–3 | payload length |
 * | 4–7 | CRC-32 (IEEE) of the other bytes of the frame |
 * | 8–11 | type |
 * | 12–19 | write time, in milliseconds since 1970 |
 * | 20– | payload |
 *
 * The file is append-only, so any prefix that includes the header is valid and just ends earlier.
 */
import { crc32 } from 'node:zlib';
import { type ClusterId, formatId, UnsupportedError } from '@quorate/base';
import { Event, EventEventType, type KeyValue, LeaseTimeToLiveResponse, WatchResponse } from '@quorate/proto';
import { BackupError } from '../backup-error.ts';

/** Each payload is a message of the etcd API. */
export const FrameType = {
  /**
   * A WatchResponse with the changes of complete revisions. One without events is a heartbeat:
   * nothing changed up to its time. Files of releases before 0.10.0 may start by repeating the last
   * change of the previous file.
   */
  changes: 1,
  /** A LeaseTimeToLiveResponse with the granted TTL of a lease, which watch events do not carry. */
  lease: 2,
} as const;
export type FrameType = (typeof FrameType)[keyof typeof FrameType];

export interface ChangeFileHeader {
  readonly clusterId: ClusterId;
  /** The last revision before the file. */
  readonly after: number;
  readonly begunMs: number;
}

export interface Frame {
  readonly type: number;
  readonly timeMs: number;
  readonly payload: Buffer;
}

/** A watch event that has its key. */
export type Change = Event & { readonly kv: KeyValue };

export const frameHeaderBytes = 20;
export const headerBytesMax = 1_024;

const formatName = 'quorate changes';
const formatVersion = 1;
/** Changes of several revisions share a frame up to about this size. */
const frameBytes = 1024 * 1024;
/** The latest time that a Date can hold. */
const timeMsMax = 8.64e15;
/** Bounds the checksums that {@link isTornWrite} computes. More lookalikes count as corruption. */
const frameLookalikesMax = 64;

export function encodeHeader({ clusterId, after, begunMs }: ChangeFileHeader): Buffer {
  const begun = new Date(begunMs).toISOString();
  const text = `${formatName} ${formatVersion}\ncluster ${formatId(clusterId)}\nafter ${after}\nbegun ${begun}\n`;
  return Buffer.from(`${text}crc32 ${crc32(text).toString(16).padStart(8, '0')}\n\n`);
}

/**
 * Decodes the header at the start of `bytes`. Throws BackupError if it is corrupt, and
 * UnsupportedError for a later format version.
 */
export function decodeHeader(bytes: Buffer, name: string): ChangeFileHeader & { readonly sizeBytes: number } {
  const text = bytes.toString('latin1', 0, headerBytesMax);
  const [, version] = /^quorate changes (\d+)\n/.exec(text) ?? [];
  if (version !== undefined && Number(version) > formatVersion) {
    throw new UnsupportedError(`changes of format ${version}`, { file: name });
  }
  const pattern = /^(.*\ncluster ([0-9a-f]+)\nafter (\d+)\nbegun (\S+)\n)crc32 ([0-9a-f]{8})\n\n/;
  const [header, checked, cluster, after, begun, crc] = pattern.exec(text) ?? [];
  const begunMs = Date.parse(begun ?? '');
  if (Number.isNaN(begunMs) || version === undefined || crc32(checked!) !== Number.parseInt(crc!, 16)) {
    throw new BackupError(`${name} has a corrupt header`);
  }
  return { clusterId: BigInt(`0x${cluster}`), after: Number(after), begunMs, sizeBytes: header!.length };
}

export function encodeFrame({ type, timeMs, payload }: Frame): Buffer {
  const bytes = Buffer.allocUnsafe(frameHeaderBytes + payload.length);
  bytes.writeUInt32LE(payload.length, 0);
  bytes.writeUInt32LE(type, 8);
  bytes.writeBigUInt64LE(BigInt(Math.max(0, Math.round(timeMs))), 12);
  payload.copy(bytes, frameHeaderBytes);
  bytes.writeUInt32LE(checksumOf(bytes), 4);
  return bytes;
}

/** Total size of the frame that starts with `header`. */
export function frameSize(header: Buffer): number {
  return frameHeaderBytes + header.readUInt32LE(0);
}

/** Returns undefined unless `bytes` is exactly one valid frame. */
export function decodeFrame(bytes: Buffer): Frame | undefined {
  if (bytes.length < frameHeaderBytes || bytes.length !== frameSize(bytes)) return undefined;
  const timeMs = timeAt(bytes, 0);
  if (bytes.readUInt32LE(4) !== checksumOf(bytes) || timeMs > timeMsMax) return undefined;
  return { type: bytes.readUInt32LE(8), timeMs, payload: bytes.subarray(frameHeaderBytes) };
}

/**
 * Tells an interrupted write from a corrupt length field. `tail` is the rest of a file, and starts
 * with a frame header whose length points past its end. The length is corrupt if the frame is valid
 * at the size of the tail, or if a valid frame follows it.
 */
export function isTornWrite(tail: Buffer): boolean {
  if (!looksLikeFrame(tail, 0)) return false;
  const length = Buffer.alloc(4);
  length.writeUInt32LE(tail.length - frameHeaderBytes);
  if (tail.readUInt32LE(4) === checksumOf(tail, length)) return false;
  let lookalikes = 0;
  for (let at = frameHeaderBytes; at + frameHeaderBytes <= tail.length; at++) {
    if (!looksLikeFrame(tail, at)) continue;
    const end = at + frameHeaderBytes + tail.readUInt32LE(at);
    if (end > tail.length) continue;
    if (++lookalikes > frameLookalikesMax || decodeFrame(tail.subarray(at, end)) !== undefined) return false;
  }
  return true;
}

/** Splits complete, ordered revisions into payloads. A revision is never split. */
export function changePayloads(changes: readonly Change[]): Buffer[] {
  const payloads: Buffer[] = [];
  let from = 0;
  let sizeBytes = 0;
  for (let i = 0; i < changes.length; i++) {
    const { kv } = changes[i]!;
    const isNewRevision = i > from && kv.modRevision !== changes[i - 1]!.kv.modRevision;
    if (isNewRevision && sizeBytes >= frameBytes) {
      payloads.push(changePayload(changes.slice(from, i)));
      from = i;
      sizeBytes = 0;
    }
    sizeBytes += kv.key.length + kv.value.length;
  }
  if (from < changes.length) payloads.push(changePayload(changes.slice(from)));
  return payloads;
}

export function changePayload(changes: readonly Change[]): Buffer {
  return WatchResponse.encode(WatchResponse.create({ events: [...changes] }));
}

/** Throws DecodeError if the payload is not a WatchResponse. */
export function readChanges(payload: Buffer): Change[] {
  return WatchResponse.decode(payload).events.filter((event): event is Change => event.kv !== undefined);
}

export function leasePayload(id: bigint, grantedTTL: number): Buffer {
  return LeaseTimeToLiveResponse.encode(LeaseTimeToLiveResponse.create({ id, grantedTTL }));
}

/** Throws DecodeError if the payload is not a LeaseTimeToLiveResponse. */
export function readLease(payload: Buffer): { readonly id: bigint; readonly ttl: number } {
  const { id, grantedTTL } = LeaseTimeToLiveResponse.decode(payload);
  return { id, ttl: grantedTTL };
}

export function isDelete({ type }: Event): boolean {
  return type === EventEventType.DELETE;
}

/** The put event that wrote `kv`. */
export function putOf(kv: KeyValue): Change {
  return { ...Event.create({ kv }), kv };
}

function looksLikeFrame(bytes: Buffer, at: number): boolean {
  const type = bytes.readUInt32LE(at + 8);
  return (type === FrameType.changes || type === FrameType.lease) && timeAt(bytes, at) <= timeMsMax;
}

function timeAt(bytes: Buffer, frameAt: number): number {
  return Number(bytes.readBigUInt64LE(frameAt + 12));
}

function checksumOf(frame: Buffer, length: Buffer = frame.subarray(0, 4)): number {
  return crc32(frame.subarray(8), crc32(length));
}
