/**
 * Parses request headers into a method, encoding and deadline, or a rejection. The order of checks
 * and the error messages follow grpc-go (internal/transport/http2_server.go).
 */
import { Status, type StatusCode } from '@quorate/proto';
import type { Metadata, ServiceMethod } from '../service.ts';
import { splitPath, unknownMethodText } from '../service-table.ts';
import { parseTimeoutMs } from '../timeout.ts';
import { FieldKind, type HeaderField } from './header-field.ts';

/** Lookup tables for the methods of a transport. */
export interface Routes {
  /** Methods by path. */
  readonly methods: ReadonlyMap<string, ServiceMethod>;
  /** Fully qualified names of the services that have at least one handler. */
  readonly services: ReadonlySet<string>;
}

/** A trailers-only response that rejects a request. */
export interface Rejection {
  readonly httpStatus: number;
  readonly code: StatusCode;
  readonly message: string;
  /** Whether to include the grpc-accept-encoding header. */
  readonly acceptEncoding: boolean;
}

/** Properties of a connection that all its requests share. */
export interface RequestOrigin {
  /**
   * Whether the connection uses TLS. As in etcd, the scheme must then be http or https. Otherwise,
   * any scheme is accepted.
   */
  readonly isSecure: boolean;
  /** Defined if the connection also serves plain HTTP. */
  readonly http: unknown;
}

/** The parsed headers of a well-formed request. Immutable. */
export class RequestHead implements Metadata {
  readonly path: string;
  /** The requested method, or undefined for a rejected or plain HTTP request. */
  readonly method: ServiceMethod | undefined;
  readonly rejection: Rejection | undefined;
  /** The parsed grpc-timeout header. */
  readonly timeoutMs: number | undefined;
  /** The content-length, or -1 if absent. */
  readonly contentBytes: number;
  readonly isGzip: boolean;
  readonly fields: readonly HeaderField[];

  constructor(parts: Parts, fields: readonly HeaderField[], routes: Routes, takesHttp: boolean) {
    this.path = parts.path;
    this.timeoutMs = parts.timeout === undefined ? undefined : parseTimeoutMs(parts.timeout);
    this.contentBytes = parts.contentBytes;
    this.isGzip = parts.encoding === 'gzip';
    this.fields = fields;
    const method = routes.methods.get(parts.path);
    const isHttp = takesHttp && isPlainHttp(parts, routes);
    this.rejection = isHttp ? undefined : rejectionOf(parts, this.timeoutMs, method, routes);
    this.method = isHttp || this.rejection !== undefined ? undefined : method;
  }

  get(name: string): string | undefined {
    for (const field of this.fields) {
      if (field.name !== name || name.startsWith(':')) continue;
      return name.endsWith('-bin') ? firstBase64(field.value) : field.value;
    }
    return undefined;
  }
}

interface Parts {
  httpMethod: string;
  scheme: string;
  path: string;
  contentType: string;
  timeout: string | undefined;
  encoding: string;
  contentBytes: number;
}

/** Parses request headers. Returns undefined if the request is malformed (RFC 9113, 8.1.1). */
export function readRequestHead(
  fields: readonly HeaderField[],
  routes: Routes,
  { isSecure, http }: RequestOrigin,
): RequestHead | undefined {
  const parts: Parts = {
    httpMethod: '',
    scheme: '',
    path: '',
    contentType: '',
    timeout: undefined,
    encoding: 'identity',
    contentBytes: -1,
  };
  // A bit set of the pseudo-headers seen, indexed by FieldKind.
  let pseudoSeen = 0;
  let regularSeen = false;
  for (const field of fields) {
    const kind = field.kind;
    if (isPseudo(kind)) {
      if (regularSeen || (pseudoSeen & (1 << kind)) !== 0) return undefined;
      pseudoSeen |= 1 << kind;
      if (kind === FieldKind.path) parts.path = field.value;
      else if (kind === FieldKind.method) parts.httpMethod = field.value;
      else if (kind === FieldKind.scheme) parts.scheme = field.value;
      continue;
    }
    regularSeen = true;
    if (kind !== FieldKind.regular && !takeField(field, parts)) return undefined;
  }
  if (!isComplete(parts, pseudoSeen, isSecure)) return undefined;
  return new RequestHead(parts, fields, routes, http !== undefined);
}

/** Returns whether `fields` are valid trailers, which cannot contain pseudo-headers. */
export function areTrailers(fields: readonly HeaderField[]): boolean {
  return fields.every((field) => field.kind !== FieldKind.malformed && !isPseudo(field.kind));
}

function isPseudo(kind: FieldKind): boolean {
  return kind >= FieldKind.method && kind <= FieldKind.authority;
}

/** Records a field in `parts`. Returns false if it makes the request malformed. */
function takeField(field: HeaderField, parts: Parts): boolean {
  switch (field.kind) {
    case FieldKind.contentType:
      parts.contentType = field.value;
      return true;
    case FieldKind.timeout:
      parts.timeout = field.value;
      return true;
    case FieldKind.encoding:
      parts.encoding = field.value;
      return true;
    case FieldKind.contentLength: {
      const isNumber = /^\d{1,15}$/.test(field.value);
      const contentBytes = Number(field.value);
      if (!isNumber || (parts.contentBytes !== -1 && parts.contentBytes !== contentBytes)) return false;
      parts.contentBytes = contentBytes;
      return true;
    }
    default:
      return false;
  }
}

const schemeAndPath = (1 << FieldKind.scheme) | (1 << FieldKind.path);

function isComplete(parts: Parts, pseudoSeen: number, isSecure: boolean): boolean {
  if (parts.httpMethod === '') return false;
  // CONNECT has neither scheme nor path (RFC 9113, 8.5). All other methods require both.
  if (parts.httpMethod === 'CONNECT') return (pseudoSeen & schemeAndPath) === 0;
  if (isSecure && parts.scheme !== 'https' && parts.scheme !== 'http') return false;
  return (pseudoSeen & schemeAndPath) === schemeAndPath && parts.path !== '';
}

/**
 * Returns whether a request is plain HTTP. A gRPC service path with the wrong content type is an
 * invalid gRPC call instead.
 */
function isPlainHttp({ contentType, path, httpMethod }: Parts, routes: Routes): boolean {
  if (isGrpc(contentType) || httpMethod === 'CONNECT') return false;
  return !routes.services.has(splitPath(path)?.service ?? '');
}

function rejectionOf(
  parts: Parts,
  timeoutMs: number | undefined,
  method: ServiceMethod | undefined,
  routes: Routes,
): Rejection | undefined {
  const { contentType, timeout, httpMethod, encoding, path } = parts;
  if (!isGrpc(contentType)) {
    return rejection(415, Status.INVALID_ARGUMENT, `invalid gRPC request content-type ${JSON.stringify(contentType)}`);
  }
  if (timeout !== undefined && timeoutMs === undefined) {
    return rejection(400, Status.INTERNAL, `malformed grpc-timeout: ${JSON.stringify(timeout)}`);
  }
  if (httpMethod !== 'POST') {
    const text = `Received a HEADERS frame with :method ${JSON.stringify(httpMethod)} which should be POST`;
    return rejection(405, Status.INTERNAL, text);
  }
  if (method === undefined) return rejection(200, Status.UNIMPLEMENTED, unknownMethodText(path, routes.services));
  if (encoding !== 'identity' && encoding !== 'gzip') {
    const text = `grpc: Decompressor is not installed for grpc-encoding ${JSON.stringify(encoding)}`;
    return { ...rejection(200, Status.UNIMPLEMENTED, text), acceptEncoding: true };
  }
  return undefined;
}

function rejection(httpStatus: number, code: StatusCode, message: string): Rejection {
  return { httpStatus, code, message, acceptEncoding: false };
}

/** Matches `application/grpc`, optionally followed by a subtype or parameter. */
function isGrpc(contentType: string): boolean {
  const expected = 'application/grpc';
  if (contentType === expected) return true;
  const next = contentType[expected.length];
  return contentType.toLowerCase().startsWith(expected) && (next === '+' || next === ';');
}

/** Returns the first of a field's comma-separated values as padded base64. */
function firstBase64(value: string): string {
  const comma = value.indexOf(',');
  return Buffer.from(comma === -1 ? value : value.slice(0, comma), 'base64').toString('base64');
}
