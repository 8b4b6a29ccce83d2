/**
 * Parses response headers and trailers, and maps non-gRPC responses to a status
 * (PROTOCOL-HTTP2.md), with the same messages as grpc-js.
 */
import { Status, type StatusCode } from '@quorate/proto';
import type { RpcStatus } from '../../error-status.ts';
import { HeadCache } from '../head-cache.ts';
import { FieldKind, type HeaderField } from '../header-field.ts';
import { HpackDecoder } from '../hpack-decoder.ts';

/** A parsed header block: response headers, trailers, or a trailers-only response. */
export interface ResponseBlock {
  /**
   * The HTTP status, or undefined if the block is not valid as response headers (RFC 9113, 8.3.2).
   */
  readonly httpStatus: number | undefined;
  /** Whether the block is valid as trailers. */
  readonly isTrailing: boolean;
  /**
   * The content-length: -1 if absent, or undefined if non-numeric or conflicting (RFC 9110, 8.6).
   */
  readonly contentBytes: number | undefined;
  /** Whether messages may be compressed. */
  readonly isCompressed: boolean;
  /** The gRPC status, or undefined if the block has no grpc-status. */
  readonly status: RpcStatus | undefined;
  /** The status to report if this is not a gRPC response. */
  readonly nonGrpcStatus: RpcStatus | undefined;
}

/** Decodes the response header blocks of one connection. */
export class ResponseHeadReader {
  private readonly decoder: HpackDecoder;
  private readonly cache = new HeadCache<ResponseBlock>();

  constructor(listBytesMax: number) {
    this.decoder = new HpackDecoder(listBytesMax);
  }

  /** Decodes the block in [start, end) of `bytes`. Throws ConnectionError. */
  read(bytes: Buffer, start: number, end: number): ResponseBlock {
    const { table } = this.decoder;
    return this.cache.find(bytes, start, end, table.version) ?? this.decode(bytes, start, end);
  }

  private decode(bytes: Buffer, start: number, end: number): ResponseBlock {
    const { decoder } = this;
    const { version } = decoder.table;
    const { fields, tooLarge } = decoder.decode(bytes, start, end);
    if (tooLarge) return tooLargeBlock;
    const block = readBlock(fields);
    // Error messages vary, so caching them would evict the blocks that repeat.
    const isCommon = block.status === undefined || block.status.code === Status.OK;
    if (isCommon && decoder.table.version === version) {
      this.cache.add(bytes.subarray(start, end), decoder.usedDynamicTable ? version : undefined, block);
    }
    return block;
  }
}

function readBlock(fields: readonly HeaderField[]): ResponseBlock {
  const httpStatus = httpStatusOf(fields);
  return {
    httpStatus,
    isTrailing: fields.every(({ name, kind }) => isRegular(name, kind)),
    contentBytes: contentBytesOf(fields),
    isCompressed: (textOf(fields, 'grpc-encoding') ?? 'identity') !== 'identity',
    status: grpcStatusOf(fields),
    nonGrpcStatus: nonGrpcStatusOf(fields, httpStatus),
  };
}

const tooLarge: RpcStatus = { code: Status.INTERNAL, message: 'response headers are too large' };
const tooLargeBlock: ResponseBlock = {
  httpStatus: 200,
  isTrailing: true,
  contentBytes: -1,
  isCompressed: false,
  status: tooLarge,
  nonGrpcStatus: tooLarge,
};

function httpStatusOf(fields: readonly HeaderField[]): number | undefined {
  let status: number | undefined;
  let regularSeen = false;
  for (const { name, value, kind } of fields) {
    if (name === ':status') {
      // HTTP/2 has no 101 (RFC 9113, 8.6).
      if (status !== undefined || regularSeen || !/^[1-9][0-9]{2}$/.test(value) || value === '101') return undefined;
      status = Number(value);
    } else {
      if (!isRegular(name, kind)) return undefined;
      regularSeen = true;
    }
  }
  return status;
}

function contentBytesOf(fields: readonly HeaderField[]): number | undefined {
  let contentBytes = -1;
  for (const { value, kind } of fields) {
    if (kind !== FieldKind.contentLength) continue;
    if (!/^\d{1,15}$/.test(value) || (contentBytes !== -1 && contentBytes !== Number(value))) return undefined;
    contentBytes = Number(value);
  }
  return contentBytes;
}

function grpcStatusOf(fields: readonly HeaderField[]): RpcStatus | undefined {
  const text = textOf(fields, 'grpc-status');
  if (text === undefined) return undefined;
  const code = /^[0-9]{1,2}$/.test(text) ? Number(text) : -1;
  if (!codes.has(code)) return { code: Status.UNKNOWN, message: `unknown status: ${text}` };
  return { code: code as StatusCode, message: percentDecode(textOf(fields, 'grpc-message') ?? '') };
}

function nonGrpcStatusOf(fields: readonly HeaderField[], httpStatus: number | undefined): RpcStatus | undefined {
  if (httpStatus === undefined) return undefined;
  if (httpStatus !== 200) {
    const code = codeByHttpStatus.get(httpStatus) ?? Status.UNKNOWN;
    return { code, message: `Received HTTP status code ${httpStatus}` };
  }
  const type = textOf(fields, 'content-type');
  if (type === undefined || /^application\/grpc($|[+;])/.test(type)) return undefined;
  return { code: Status.INTERNAL, message: `received unexpected content-type "${type}"` };
}

/** Maps HTTP statuses to gRPC statuses, following gRPC's http-grpc-status-mapping.md. */
const codeByHttpStatus: ReadonlyMap<number, StatusCode> = new Map([
  [400, Status.INTERNAL],
  [401, Status.UNAUTHENTICATED],
  [403, Status.PERMISSION_DENIED],
  [404, Status.UNIMPLEMENTED],
  [429, Status.UNAVAILABLE],
  [502, Status.UNAVAILABLE],
  [503, Status.UNAVAILABLE],
  [504, Status.UNAVAILABLE],
]);

const codes: ReadonlySet<number> = new Set(Object.values(Status));

/** Decodes %XX escapes as UTF-8. Invalid escapes are left unchanged. */
export function percentDecode(text: string): string {
  if (!text.includes('%')) return text;
  const latin1 = text.replace(/%([0-9A-Fa-f]{2})/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
  return Buffer.from(latin1, 'latin1').toString('utf8');
}

function isRegular(name: string, kind: FieldKind): boolean {
  return kind !== FieldKind.malformed && !name.startsWith(':');
}

function textOf(fields: readonly HeaderField[], name: string): string | undefined {
  return fields.find((field) => field.name === name)?.value;
}
