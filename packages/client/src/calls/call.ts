/** The state of one call, and how each kind of call makes an attempt on a channel. */
import { discard } from '@quorate/base/node';
import {
  type AnyMethod,
  type Codec,
  emptyBytes,
  encodeIdentifiedWrite,
  identifiedMethods,
  type RequestId,
  ResponseHeader,
} from '@quorate/proto';
import { endedByMember } from '../common/errors.ts';
import type { Attempt, AttemptListener } from '../transport/channel.ts';
import type { CallOptions } from './call-options.ts';
import { type RetryMode, reachMaxMs } from './call-retry.ts';
import type { Connection, Departure, Dialer } from './connection.ts';
import type { WaitLimits } from './endpoint-pool.ts';
import type { Flight, FlightKind } from './flights.ts';
import type { Credentials } from './login.ts';
import type { RetriableWrite } from './retriable-write.ts';

/** Continues a call whose first attempt has failed. */
export type Resume = (call: Call, failure: unknown) => Promise<unknown>;

/** The state that the attempts of a call share. */
export class Call implements WaitLimits, Departure, AttemptListener {
  readonly method: AnyMethod;
  readonly options: CallOptions;
  readonly deadlineMs: number | undefined;
  reachByMs: number | undefined;
  /** The encoded request. It is empty for a bidirectional stream. */
  bytes: Buffer = emptyBytes;
  mode: RetryMode = 'safe';
  isRead = false;
  isValuesOnly = false;
  isBoundedPage = false;
  /** The endpoint that the caller chose, if any. */
  only: Dialer | undefined = undefined;
  /** Set for a write that may get a request ID. */
  write: RetriableWrite | undefined = undefined;
  /** True if an earlier attempt of a write may have taken effect. */
  wasSent = false;
  /** Set while the first attempt takes the shortcut to a member in this process. */
  resume: Resume | undefined = undefined;

  /** The number of the current attempt, from 1. The following fields describe that attempt. */
  attempt = 1;
  credentials: Credentials | undefined = undefined;
  connection: Connection | undefined = undefined;
  sentMs: number;
  flight: Flight | undefined = undefined;
  /** The copy of {@link bytes} that carries a request ID. */
  private identified: Buffer = emptyBytes;

  constructor(method: AnyMethod, options: CallOptions, timeoutMs: number | undefined, nowMs: number) {
    this.method = method;
    this.options = options;
    const hasDeadline = timeoutMs !== undefined && timeoutMs !== Number.POSITIVE_INFINITY;
    this.deadlineMs = hasDeadline ? nowMs + Number(timeoutMs) : undefined;
    this.reachByMs = timeoutMs === undefined ? nowMs + reachMaxMs : undefined;
    this.sentMs = nowMs;
  }

  get isUnbounded(): boolean {
    return this.options.timeoutMs === Number.POSITIVE_INFINITY;
  }

  get signal(): AbortSignal | undefined {
    return this.options.signal;
  }

  /** The kind of the current attempt. Valid after {@link takeId}. */
  get flightKind(): FlightKind {
    if (this.method.parks === true) return 'parked';
    if (this.mode === 'never') return 'final';
    return this.isRead || this.mode === 'always' || this.write?.hasId === true ? 'retriable' : 'final';
  }

  /** Returns the request ID of the attempt, if it is a write and its endpoint has a session. */
  takeId(): RequestId | undefined {
    return this.write?.send(this.connection!.dialer.session!);
  }

  pathWith(id: RequestId | undefined): string {
    return id === undefined ? this.method.path : identifiedMethods.get(this.method.path)!.path;
  }

  requestWith(id: RequestId | undefined): Buffer {
    const { method, bytes } = this;
    if (id === undefined) return bytes;
    this.identified = encodeIdentifiedWrite(identifiedMethods.get(method.path)!, id, bytes);
    return this.identified;
  }

  decode(response: Buffer): unknown {
    return decodeResponse(response, this.method.response);
  }

  succeeded(): void {
    this.write?.succeeded(this.sentMs);
    this.write?.end();
    // An earlier attempt may have left the request in the queue of a socket.
    if (this.attempt > 1 || this.connection!.channel.inProcess?.copiesRequests !== true) return;
    // A request that has waited is in the old generation, where it would stay until a full collection.
    discard(this.bytes);
    discard(this.identified);
  }

  failed(failure: unknown): Promise<unknown> {
    return this.resume!(this, failure);
  }
}

/** Sends an attempt of a call, and converts the reply to the result. */
export interface Exchange<Reply, Result> {
  send(call: Call, attempt: Attempt, id: RequestId | undefined): Promise<Reply>;
  read(reply: Reply, call: Call): Result;
}

export const unaryExchange: Exchange<Buffer, unknown> = {
  send(call, attempt, id) {
    return call.connection!.channel.unary(call.pathWith(id), call.requestWith(id), attempt);
  },
  read: (reply, call) => call.decode(reply),
};

/** One request on a bidirectional stream, and its first response. */
export const firstResponseExchange: Exchange<Buffer, unknown> = {
  async send({ method, bytes, connection }, attempt) {
    const stream = connection!.channel.bidiStream(method.path, attempt);
    stream.send(bytes);
    for await (const reply of stream.responses) return reply;
    throw endedByMember(connection!.dialer.endpoint.text);
  },
  read: (reply, call) => call.decode(reply),
};

interface BegunStream {
  readonly messages: AsyncIterator<Buffer>;
  readonly first: IteratorResult<Buffer>;
}

/**
 * A server stream up to its first message, until which it can be retried on another endpoint. The
 * caller takes over its flight.
 */
export const streamExchange: Exchange<BegunStream, BegunStream & { readonly flight: Flight | undefined }> = {
  async send({ method, bytes, connection }, attempt) {
    const messages = connection!.channel.serverStream(method.path, bytes, attempt)[Symbol.asyncIterator]();
    return { messages, first: await messages.next() };
  },
  read(begun, call) {
    const { flight } = call;
    call.flight = undefined;
    return { ...begun, flight };
  },
};

/** Decodes a response. A missing header gets default values, as other missing fields do. */
export function decodeResponse(bytes: Buffer, codec: Codec<unknown>): unknown {
  const response = codec.decode(bytes) as { header?: ResponseHeader | undefined };
  if (response.header === undefined && 'header' in response) response.header = ResponseHeader.create();
  return response;
}
