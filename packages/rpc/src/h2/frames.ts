/** HTTP/2 frame constants (RFC 9113, sections 4, 6 and 7) and frame header encoding. */

/** The client connection preface (RFC 9113, 3.4). */
export const prefaceText = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';

/** Size of a frame header: length (3 bytes), type, flags and stream id (4 bytes). */
export const frameHeaderBytes = 9;

/** Initial value of SETTINGS_MAX_FRAME_SIZE. */
export const frameBytesDefault = 16_384;

/** Maximum value of SETTINGS_MAX_FRAME_SIZE. */
export const frameBytesLimit = 0xff_ffff;

/**
 * Maximum payload sent, even if the peer allows more, so that streams share a connection fairly.
 */
export const frameBytesSentMax: number = 64 * 1024;

/** Maximum window size. Exceeding it is a flow-control error. */
export const windowLimit = 0x7fff_ffff;

/** Initial size of the connection window and of stream windows. */
export const windowDefault = 65_535;

/** Maximum stream id. */
export const streamIdLimit = 0x7fff_ffff;

export const FrameType = {
  data: 0,
  headers: 1,
  priority: 2,
  rstStream: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;

export const Flag = { endStream: 0x1, ack: 0x1, endHeaders: 0x4, padded: 0x8, priority: 0x20 } as const;

export const Setting = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
} as const;

export const ErrorCode = {
  noError: 0,
  protocolError: 1,
  internalError: 2,
  flowControlError: 3,
  settingsTimeout: 4,
  streamClosed: 5,
  frameSizeError: 6,
  refusedStream: 7,
  cancel: 8,
  compressionError: 9,
  connectError: 10,
  enhanceYourCalm: 11,
  inadequateSecurity: 12,
  http11Required: 13,
} as const;
export type ErrorCode = (typeof ErrorCode)[keyof typeof ErrorCode];

/**
 * Writes a nine-byte frame header. Takes positional arguments in wire order, because it is on the
 * hot path.
 */
export function writeFrameHeader(
  into: Buffer,
  at: number,
  length: number,
  type: number,
  flags: number,
  streamId: number,
): void {
  into[at] = length >>> 16;
  into[at + 1] = length >>> 8;
  into[at + 2] = length;
  into[at + 3] = type;
  into[at + 4] = flags;
  writeUint32(into, at + 5, streamId);
}

/** Writes a big-endian uint32 without Buffer's range checks. */
export function writeUint32(into: Buffer, at: number, value: number): void {
  into[at] = value >>> 24;
  into[at + 1] = value >>> 16;
  into[at + 2] = value >>> 8;
  into[at + 3] = value;
}

/** Reads a big-endian uint32. */
export function readUint32(bytes: Buffer, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}

/** Reads a big-endian stream id or window increment, ignoring the reserved bit. */
export function readUint31(bytes: Buffer, at: number): number {
  return ((bytes[at]! & 0x7f) << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
}
