/**
 * Opens a call for each request. Rejects unknown methods and streams beyond
 * `--max-concurrent-streams`. Every header block is decoded, even if discarded, to keep the HPACK
 * tables in sync.
 */
import type { IdTable } from '@quorate/base';
import type { ByteBudget } from '../budget/byte-budget.ts';
import type { HttpListener } from '../http.ts';
import type { ServiceMethod } from '../service.ts';
import type { CallHost } from './call.ts';
import { CallStream } from './call-stream.ts';
import { ErrorCode } from './frames.ts';
import { StreamError } from './h2-errors.ts';
import { HeadCache } from './head-cache.ts';
import { HpackDecoder } from './hpack-decoder.ts';
import { HttpExchange, type HttpHost } from './http-exchange.ts';
import { areTrailers, type RequestHead, type Routes, readRequestHead } from './request-head.ts';
import { headersTooLargeBlock, rejectionBlock, trailersOnlyBlock } from './responses.ts';

/** A stream opened by a client: a gRPC call or a plain HTTP request. */
export type ServedStream = CallStream | HttpExchange;

/** The connection interface used to open streams. */
export interface OpenerHost extends CallHost, Omit<HttpHost, 'options' | 'limits' | 'callEnded'> {
  readonly streams: IdTable<ServedStream>;
  /** Handles plain HTTP requests, which are rejected if it is undefined. */
  readonly http: HttpListener | undefined;
  readonly routes: Routes;
  /** Whether the connection uses TLS. */
  readonly isSecure: boolean;
  /** Whether new streams are refused. */
  readonly refusing: boolean;
  /**
   * Called when a stream was rejected without becoming a call. `endStream` tells whether the
   * request was complete.
   */
  streamRejected(streamId: number, endStream: boolean): void;
  /** Charges the connection to `budget`, unless it already has one. */
  chargeTo(budget: ByteBudget): void;
  /** Called when the stream has sent its last frame. */
  callEnded(stream: ServedStream): void;
  /** Called when the client has half-closed the stream. */
  remoteEnded(stream: ServedStream): void;
}

export class RequestOpener {
  /** The highest stream id that the client has opened. */
  lastStreamId = 0;
  /** Number of requests received. */
  count = 0;
  private readonly host: OpenerHost;
  private readonly decoder: HpackDecoder;
  private readonly cache = new HeadCache<RequestHead>();

  constructor(host: OpenerHost) {
    this.host = host;
    this.decoder = new HpackDecoder(host.limits.headerListBytesMax);
  }

  /**
   * Opens stream `id`, which must exceed all earlier ids. Throws ConnectionError or StreamError.
   */
  open(id: number, endStream: boolean, bytes: Buffer, start: number, end: number): void {
    this.lastStreamId = id;
    this.count++;
    const head = this.cache.find(bytes, start, end, this.decoder.table.version) ?? this.decode(id, bytes, start, end);
    const host = this.host;
    if (this.isOverloaded()) throw new StreamError(id, ErrorCode.refusedStream, 'too many streams');
    if (head === 'too large') {
      this.reject(id, headersTooLargeBlock, endStream);
    } else if (head.method !== undefined) {
      this.openCall(id, head, head.method, endStream);
    } else if (head.rejection !== undefined) {
      this.reject(id, rejectionBlock(head.rejection), endStream);
    } else {
      this.openHttp(new HttpExchange(id, head, host), endStream);
    }
  }

  /** Decodes and validates request trailers. Throws ConnectionError or StreamError. */
  trailers(id: number, bytes: Buffer, start: number, end: number): void {
    const { fields } = this.decoder.decode(bytes, start, end);
    if (!areTrailers(fields)) throw new StreamError(id, ErrorCode.protocolError, 'malformed trailers');
  }

  /** Decodes and discards a header block for a closed stream. */
  skip(bytes: Buffer, start: number, end: number): void {
    this.decoder.decode(bytes, start, end);
  }

  private openCall(id: number, head: RequestHead, method: ServiceMethod, endStream: boolean): void {
    const host = this.host;
    const admission = host.options.admit?.({
      path: method.path,
      peer: host.peer,
      socket: host.socket,
      isCompressed: head.isGzip,
      openStreams: host.streams.count,
    });
    if (admission?.rejection !== undefined) {
      this.reject(id, trailersOnlyBlock(admission.rejection, undefined, false), endStream);
      return;
    }
    if (admission?.budget !== undefined) host.chargeTo(admission.budget);
    const stream = new CallStream(id, head, method, host);
    if (admission?.receiveBytesMax !== undefined) stream.receiveBytesMax = admission.receiveBytesMax;
    host.streams.add(stream);
    stream.begin();
    if (!endStream) return;
    stream.onRemoteEnd();
    host.remoteEnded(stream);
  }

  private openHttp(exchange: HttpExchange, endStream: boolean): void {
    const host = this.host;
    host.streams.add(exchange);
    exchange.begin(host.http!);
    if (!endStream) return;
    exchange.onRemoteEnd();
    host.remoteEnded(exchange);
  }

  private decode(id: number, bytes: Buffer, start: number, end: number): RequestHead | 'too large' {
    const { table } = this.decoder;
    const versionBefore = table.version;
    const { fields, tooLarge } = this.decoder.decode(bytes, start, end);
    if (tooLarge) return 'too large';
    const head = readRequestHead(fields, this.host.routes, this.host);
    if (head === undefined) throw new StreamError(id, ErrorCode.protocolError, 'malformed request');
    // The timeout differs in every request, so caching it would evict the blocks that repeat.
    if (table.version === versionBefore && head.timeoutMs === undefined) {
      this.cache.add(bytes.subarray(start, end), this.decoder.usedDynamicTable ? versionBefore : undefined, head);
    }
    return head;
  }

  private isOverloaded(): boolean {
    const { streams, options, sender, limits, refusing } = this.host;
    if (refusing || streams.count >= options.maxConcurrentStreams) return true;
    return sender.queuedBytes > limits.queuedBytesMax && sender.queuedStreams > limits.queuedStreamsMax;
  }

  private reject(id: number, block: Buffer, endStream: boolean): void {
    this.host.sender.headers(id, block, true);
    this.host.streamRejected(id, endStream);
  }
}
