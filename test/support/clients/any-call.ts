/**
 * Calls any API method once and summarizes its first response as text: `ok`, or the status and
 * message of the error, however it was delivered.
 */
import { Client, type ClientDuplexStream, credentials, Metadata, type ServiceError } from '@grpc/grpc-js';
import { type AnyMethod, formatRpcError, kvErrors, messageText, type WatchResponse } from '@quorate/proto';
import { httpRequest } from './http-request.ts';

/** Makes a call, which is unauthenticated if no token is given. */
export type AnyCall = (method: AnyMethod, request: object, token?: string) => Promise<string>;

const limitMs = 20_000;

export function callsOverGrpc(client: Client): AnyCall {
  return ({ path, requestStream, responseStream, request: codec, response }, request, token) => {
    const encode = (message: object): Buffer => codec.encode(codec.create(message));
    const metadata = new Metadata();
    if (token !== undefined) metadata.set('token', token);
    const options = { deadline: Date.now() + limitMs };
    return new Promise((resolve) => {
      const fail = ({ code, details }: ServiceError): void => resolve(errorText(code, details));
      if (!responseStream) {
        client.makeUnaryRequest(path, encode, response.decode, request, metadata, options, (error, response) =>
          error === null ? resolve(verdictOf(response)) : fail(error),
        );
        return;
      }
      const call = requestStream
        ? client.makeBidiStreamRequest(path, encode, response.decode, metadata, options)
        : client.makeServerStreamRequest(path, encode, response.decode, request, metadata, options);
      call.on('error', fail);
      call.on('end', () => resolve('nothing'));
      call.on('data', (response) => {
        resolve(verdictOf(response));
        call.cancel();
      });
      if (requestStream) (call as ClientDuplexStream<object, unknown>).write(request);
    });
  };
}

export function grpcClient(endpoint: string): Client {
  return new Client(endpoint, credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 });
}

/** Makes calls through the JSON gateway, for methods that have an HTTP route. */
export function callsOverGateway(endpoint: string): AnyCall {
  return async ({ httpPaths, request: codec, responseStream }, request, token) => {
    const { text } = await httpRequest(endpoint, {
      path: httpPaths![0]!,
      body: messageText(codec, codec.create(request)),
      headers: token === undefined ? {} : { authorization: token },
      ...(responseStream ? { lines: 1 } : {}),
    });
    const response = JSON.parse(text.split('\n')[0]!) as JsonResponse;
    const { code, message } = typeof response.error === 'object' ? response.error : response;
    if (code !== undefined) return errorText(code, message!);
    return verdictOf({ cancelReason: response.result?.cancel_reason });
  };
}

interface JsonError {
  readonly code?: number;
  readonly message?: string;
}

interface JsonResponse extends JsonError {
  /** In a stream, this field holds the error object. */
  readonly error?: string | JsonError;
  readonly result?: { readonly cancel_reason?: string };
}

export function errorText(status: number, message: string): string {
  return `${status} ${message}`;
}

/** Summarizes a response. A rejected watch reports its error in `cancelReason`, not as a status. */
function verdictOf(response: unknown): string {
  const { cancelReason = '' } = response as Partial<WatchResponse>;
  if (cancelReason === '') return 'ok';
  const error = Object.values(kvErrors).find((one) => formatRpcError(one.status, one.message) === cancelReason);
  return error === undefined ? cancelReason : errorText(error.status, error.message);
}
