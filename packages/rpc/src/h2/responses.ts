/**
 * Encodes response headers and trailers. Common blocks are precomputed. No block depends on the
 * state of a connection.
 */
import { Status } from '@quorate/proto';
import type { RpcStatus } from '../error-status.ts';
import { Flag, FrameType, frameHeaderBytes, writeFrameHeader } from './frames.ts';
import { encodeFields, type FieldText } from './hpack-encoder.ts';
import type { Rejection } from './request-head.ts';

/** Size of the gRPC message prefix: the compressed flag and the length. */
export const messagePrefixBytes = 5;

const headFields: readonly FieldText[] = [
  [':status', '200'],
  ['content-type', 'application/grpc'],
];
const acceptEncoding: FieldText = ['grpc-accept-encoding', 'gzip'];

const plainHead = encodeFields(headFields);
const okTrailers = encodeFields([['grpc-status', '0']]);

/** Returns the response headers that precede the first message. */
export function headBlock(fields: readonly FieldText[] | undefined, isGzip: boolean): Buffer {
  if (fields === undefined && !isGzip) return plainHead;
  return encodeFields([...headFields, ...(isGzip ? [acceptEncoding] : []), ...(fields ?? [])]);
}

/** Returns the trailers for a call whose headers were already sent. */
export function trailersBlock(status: RpcStatus, fields: readonly FieldText[] | undefined): Buffer {
  if (status.code === Status.OK && fields === undefined) return okTrailers;
  return encodeFields([...statusFields(status), ...(fields ?? [])]);
}

/** Returns the header block of a trailers-only response. */
export function trailersOnlyBlock(
  status: RpcStatus,
  fields: readonly FieldText[] | undefined,
  isGzip: boolean,
): Buffer {
  const encoding = isGzip ? [acceptEncoding] : [];
  return encodeFields([...headFields, ...encoding, ...statusFields(status), ...(fields ?? [])]);
}

/** Returns the header block that rejects a request. */
export function rejectionBlock({ httpStatus, code, message, acceptEncoding: accept }: Rejection): Buffer {
  return encodeFields([
    [':status', String(httpStatus)],
    ['content-type', 'application/grpc'],
    ...(accept ? [acceptEncoding] : []),
    ...statusFields({ code, message }),
  ]);
}

/** The 431 response for oversized request headers (RFC 6585, 5). */
export const headersTooLargeBlock: Buffer = encodeFields([[':status', '431']]);

/**
 * Template for the start of a successful unary response: the HEADERS frame, the DATA frame header
 * and the message prefix. The sender fills in stream ids and lengths.
 */
export const unaryPrefix: Buffer = Buffer.concat([
  headersFrame(plainHead, Flag.endHeaders),
  Buffer.alloc(frameHeaderBytes + messagePrefixBytes),
]);
/** Offset of the DATA frame in {@link unaryPrefix}. */
export const unaryDataOffset: number = frameHeaderBytes + plainHead.length;
export const unarySuffix: Buffer = headersFrame(okTrailers, Flag.endHeaders | Flag.endStream);

function headersFrame(block: Buffer, flags: number): Buffer {
  const frame = Buffer.alloc(frameHeaderBytes + block.length);
  writeFrameHeader(frame, 0, block.length, FrameType.headers, flags, 0);
  block.copy(frame, frameHeaderBytes);
  return frame;
}

function statusFields({ code, message }: RpcStatus): FieldText[] {
  const status: FieldText = ['grpc-status', String(code)];
  return message === '' ? [status] : [status, ['grpc-message', percentEncode(message)]];
}

/**
 * Percent-encodes a grpc-message value: `%` and all UTF-8 bytes outside printable ASCII become %XX.
 */
function percentEncode(text: string): string {
  if (/^[ -$&-~]*$/.test(text)) return text;
  let encoded = '';
  for (const byte of Buffer.from(text)) {
    const isPlain = byte >= 0x20 && byte <= 0x7e && byte !== 0x25;
    encoded += isPlain ? String.fromCharCode(byte) : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
  }
  return encoded;
}
