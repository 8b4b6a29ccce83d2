/** The base class of gateway calls, which reads their metadata and their request from HTTP. */
import type { IncomingHttpHeaders } from 'node:http';
import { JsonError, Status } from '@quorate/proto';
import type { CallGroup } from '../../calls/call-group.ts';
import { ServedCall } from '../../calls/served-call.ts';
import { StatusError } from '../../error-status.ts';
import { type HttpRequest, type HttpResponse, peerOf } from '../../http.ts';
import type { Metadata, ServiceMethod } from '../../service.ts';
import { parseTimeoutMs } from '../../timeout.ts';
import type { CallContext } from './call-context.ts';
import { jsonBytesMax, requestMessage } from './request-message.ts';

/** An HTTP request and its response. */
export interface Exchange {
  readonly method: ServiceMethod;
  readonly request: HttpRequest;
  readonly response: HttpResponse;
  /** The calls of the request's connection. */
  readonly group: CallGroup;
  /** Reads the body of a call that takes a single request. */
  readonly readJson: (request: HttpRequest, context: CallContext) => Promise<Buffer>;
}

/** What Node.js buffers of a request that is not being read. */
const unreadBytesMax = 32 * 1024;

export abstract class HttpCall extends ServedCall {
  protected readonly request: HttpRequest;
  protected readonly response: HttpResponse;
  protected readonly context: CallContext;
  readonly #readJson: Exchange['readJson'];

  /** Throws StatusError if the request headers are invalid. */
  constructor({ method, request, response, group, readJson }: Exchange, context: CallContext) {
    super(group, method, metadataOf(request.headers), timeoutOf(request.headers));
    this.request = request;
    this.response = response;
    this.context = context;
    this.#readJson = readJson;
    response.on('close', () => this.close());
    // The 'close' event follows and handles cleanup.
    response.on('error', () => {});
    request.on('error', () => {});
  }

  get peer(): string {
    return peerOf(this.request.socket);
  }

  /**
   * Always undefined, as in etcd. A browser presents its user's certificate on behalf of any page,
   * so only a token identifies the caller.
   */
  get commonName(): undefined {
    return undefined;
  }

  /** Reads the call's single request once it fits, and then runs the handler. */
  begin(): void {
    // A body of unknown length counts as the largest one until it has been read.
    const bytesMax = jsonBytesMax(this.context);
    const declaredBytes = Math.min(Number(this.request.headers['content-length']) >>> 0 || bytesMax, bytesMax);
    this.admit(declaredBytes, Math.min(declaredBytes, unreadBytesMax), () => {
      this.#readJson(this.request, this.context).then(
        (json) => this.guard(() => this.#receive(json)),
        // Reading also fails if the client disconnects, which is not an error of the member.
        (error: unknown) => (error instanceof StatusError ? this.abort(error) : this.evict()),
      );
    });
  }

  override fail(error: unknown): void {
    super.fail(error instanceof JsonError ? new StatusError(Status.INVALID_ARGUMENT, error.message) : error);
  }

  override clientProgress(): number {
    const { socket } = this.request;
    return socket.bytesRead + socket.bytesWritten - socket.writableLength;
  }

  override evict(): void {
    this.response.destroy();
    this.close();
  }

  #receive(json: Buffer): void {
    this.reserved?.acceptRequest(json.length);
    this.run(requestMessage(this.method, json, this.context));
  }
}

/**
 * Maps HTTP headers to metadata as etcd's gateway does. `Authorization` and `Grpc-Metadata-<name>`
 * keep their names, and other headers become `grpcgateway-<name>`.
 */
function metadataOf(headers: IncomingHttpHeaders): Metadata {
  const prefix = 'grpcgateway-';
  return {
    get: (name) => {
      const passedOn = name === 'authorization' ? headers.authorization : headers[`grpc-metadata-${name}`];
      const value = name.startsWith(prefix) ? headers[name.slice(prefix.length)] : passedOn;
      return Array.isArray(value) ? value[0] : value;
    },
  };
}

function timeoutOf(headers: IncomingHttpHeaders): number | undefined {
  const text = headers['grpc-timeout'];
  if (typeof text !== 'string') return undefined;
  const timeoutMs = parseTimeoutMs(text);
  if (timeoutMs !== undefined) return timeoutMs;
  throw new StatusError(Status.INVALID_ARGUMENT, `invalid grpc-timeout: ${text}`);
}
