/** Serves the client API by passing each call to a channel, without decoding its messages. */
import { Wakeup } from '@quorate/base';
import { RpcError } from '@quorate/client';
import { type Attempt, boundedPageHeader, type Channel, valuesOnlyHeader } from '@quorate/client/internal';
import { type AnyMethod, type Codec, exactlyOnceMethods, methodsByPath, Status } from '@quorate/proto';
import {
  type BidiHandler,
  type Reply,
  type ServerCall,
  type ServerStream,
  type ServerStreamHandler,
  type ServiceMethod,
  StatusError,
  type UnaryHandler,
} from '@quorate/rpc';
import type { ForwardedAttempt } from './channel-calls.ts';

/** The request metadata that is passed on. Credentials are not: calls get the channel's own. */
const forwardedNames = ['hasleader', valuesOnlyHeader, boundedPageHeader];
/** How long a call without a timeout waits for the channel to connect. */
const connectTimeoutMs = 60_000;

const unchanged = (bytes: Buffer): Buffer => bytes;
/** Transports use no other part of a codec. */
const rawCodec = { decode: unchanged, encode: unchanged } as Codec<Buffer> as Codec<unknown>;

/** The handler of a method whose messages stay encoded. */
export type RawHandler =
  | { readonly kind: 'unary'; readonly handler: UnaryHandler<Buffer, Buffer> }
  | { readonly kind: 'serverStream'; readonly handler: ServerStreamHandler<Buffer, Buffer> }
  | { readonly kind: 'bidi'; readonly handler: BidiHandler<Buffer, Buffer> };

/** Declares a method whose messages stay encoded. */
export function rawMethod(path: string, handler: RawHandler): ServiceMethod {
  return { ...handler, path, request: rawCodec, response: rawCodec } as ServiceMethod;
}

/** Every caller of these methods has the permissions of the channel. */
export class Forwarder {
  readonly methods: readonly ServiceMethod[];
  readonly #channel: Channel;
  /** Callbacks that fail the open streams. */
  readonly #streams = new Set<() => void>();

  constructor(channel: Channel) {
    this.#channel = channel;
    this.methods = [...methodsByPath.values(), ...exactlyOnceMethods].map((method) =>
      rawMethod(method.path, this.#handlerOf(method)),
    );
  }

  /** Fails the open streams with UNAVAILABLE, so that their callers resume them elsewhere. */
  endStreams(): void {
    for (const end of [...this.#streams]) end();
  }

  #handlerOf({ path, requestStream, responseStream }: AnyMethod): RawHandler {
    const channel = this.#channel;
    if (!responseStream)
      return { kind: 'unary', handler: (request, call, reply) => void this.#unary(request, call, reply) };
    if (!requestStream) {
      const handler: ServerStreamHandler<Buffer, Buffer> = (request, call, stream) =>
        void this.#stream(call, stream, (attempt) => channel.serverStream(path, request, attempt));
      return { kind: 'serverStream', handler };
    }
    const handler: BidiHandler<Buffer, Buffer> = (requests, call, stream) => {
      let target: ReturnType<Channel['bidiStream']> | undefined;
      let hasEnded = false;
      requests.pause();
      requests.onMessage((request) => target?.send(request));
      requests.onEnd(() => {
        hasEnded = true;
        target?.end();
      });
      void this.#stream(call, stream, (attempt) => {
        target = channel.bidiStream(path, attempt);
        if (hasEnded) target.end();
        requests.resume();
        return target.responses;
      });
    };
    return { kind: 'bidi', handler };
  }

  async #unary(request: Buffer, call: ServerCall, reply: Reply<Buffer>): Promise<void> {
    const attempt = attemptOf(call, cancellationOf(call).signal);
    try {
      if (!this.#channel.isConnected) await this.#channel.connect(connectTimeoutMs, attempt.signal);
      reply.encoded(await this.#channel.unary(call.path, request, attempt));
    } catch (error) {
      reply.fail(statusErrorOf(error));
    }
  }

  async #stream(
    call: ServerCall,
    stream: ServerStream<Buffer>,
    open: (attempt: Attempt) => AsyncIterable<Buffer>,
  ): Promise<void> {
    const cancellation = cancellationOf(call);
    const { signal } = cancellation;
    const end = (): void => cancellation.abort(new Error('the member is stopping'));
    const writable = new Wakeup();
    stream.onDrain(() => writable.notify());
    this.#streams.add(end);
    try {
      if (!this.#channel.isConnected) await this.#channel.connect(connectTimeoutMs, signal);
      for await (const response of open(attemptOf(call, signal))) {
        signal.throwIfAborted();
        if (!stream.sendEncoded(response)) await writable.wait(signal);
      }
      stream.end();
    } catch (error) {
      stream.fail(statusErrorOf(error));
    } finally {
      this.#streams.delete(end);
    }
  }
}

function cancellationOf(call: ServerCall): AbortController {
  const cancellation = new AbortController();
  call.onCancel(() => cancellation.abort());
  return cancellation;
}

function attemptOf(call: ServerCall, signal: AbortSignal): ForwardedAttempt {
  const metadata: Record<string, string> = {};
  for (const name of forwardedNames) {
    const value = call.metadata.get(name);
    if (value !== undefined) metadata[name] = value;
  }
  return { metadata, signal, timeoutMs: call.timeoutMs, memory: call.memory, connection: call.connection };
}

/** Keeps the status of a response. Any other failure means that this process cannot serve now. */
export function statusErrorOf(error: unknown): StatusError {
  if (error instanceof RpcError) return new StatusError(error.status, error.details);
  return new StatusError(Status.UNAVAILABLE, error instanceof Error ? error.message : String(error));
}
