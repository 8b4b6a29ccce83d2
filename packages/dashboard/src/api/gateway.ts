/**
 * Calls the JSON gateway of the member that served the page. The dashboard uses only the gateway
 * and /metrics, so it has exactly the permissions of its user.
 */
import { explanationOf, loginErrors } from './member-errors.ts';
import type { RangeResponse } from './messages.ts';
import { session, tokenRejected } from './session.ts';

/** A failed call, with a message for the user. */
export class GatewayError extends Error {
  /** The gRPC status code; 14 (UNAVAILABLE) if no response came from the member. */
  readonly code: number;
  /** The member's own message, without etcd's prefix. */
  readonly reason: string;

  constructor(reason: string, code: number) {
    super(explanationOf(reason));
    this.reason = reason;
    this.name = 'GatewayError';
    this.code = code;
  }
}

/** The member does not accept calls from the page's address. The message names the flag that allows it. */
export class PageRejectedError extends GatewayError {
  constructor(message: string) {
    super(message, failedPrecondition);
  }
}

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
  /** Server-side timeout in seconds; default 10. */
  readonly seconds?: number;
  /** Lets the member end a range early, with `more` set, if its values are too large for one page. */
  readonly isBoundedPage?: boolean;
}

const unavailable = 14;
const permissionDenied = 7;
const failedPrecondition = 9;
const unauthenticated = 16;

/** Calls the unary method at `/v3/<path>`. Rejects with GatewayError. */
export async function call<Result>(path: string, request: object = {}, options: CallOptions = {}): Promise<Result> {
  const { token } = session();
  const response = await send(path, JSON.stringify(request), { seconds: 10, ...options });
  const body: unknown = await response.json().catch(() => undefined);
  if (response.ok && typeof body === 'object' && body !== null) return body as Result;
  if (isMemberError(body)) throw callError(body.message, body.code, token);
  throw invalidResponse(response);
}

/** Returns a function that sends range requests until `signal` is aborted. */
export function rangeReader(signal?: AbortSignal): (request: object) => Promise<RangeResponse> {
  return (request) => call<RangeResponse>('kv/range', request, { signal });
}

/** Sends `requests` to a streaming method and yields its responses until `signal` is aborted. */
export async function* stream<Result>(
  path: string,
  requests: readonly object[],
  signal: AbortSignal,
): AsyncGenerator<Result> {
  const { token } = session();
  const response = await send(path, requests.map((request) => JSON.stringify(request)).join('\n'), { signal });
  try {
    for await (const line of linesOf(response)) {
      const body = JSON.parse(line) as { result?: Result; error?: { message: string; code: number } };
      const error = isMemberError(body) ? body : body.error;
      if (error !== undefined) throw callError(error.message, error.code, token);
      if (body.result !== undefined) yield body.result;
    }
  } catch (error) {
    if (error instanceof GatewayError) throw error;
    throw response.ok ? new GatewayError('the connection to the member broke', unavailable) : invalidResponse(response);
  }
}

/** Builds the error of a watch that the member canceled. Its reason carries no status code. */
export function cancellationError(reason: string, token: string | undefined): GatewayError {
  const message = reason.replace(/^rpc error: .*? desc = /, '');
  return callError(message, message.endsWith('permission denied') ? permissionDenied : unavailable, token);
}

/** Checks whether a call failed because the user lacks a permission. */
export function isDenied(error: unknown): boolean {
  return error instanceof GatewayError && error.code === permissionDenied;
}

async function send(path: string, body: string, { signal, seconds, isBoundedPage }: CallOptions): Promise<Response> {
  const { token } = session();
  const headers: Record<string, string> = { 'Content-Type': 'application/json' };
  if (token !== undefined) headers['Authorization'] = token;
  if (seconds !== undefined) headers['Grpc-Timeout'] = `${seconds}S`;
  if (isBoundedPage) headers['Grpc-Metadata-Quorate-Bounded-Page'] = 'true';
  const request = { method: 'POST', headers, body, ...(signal && { signal }) };
  const response = await fetch(`v3/${path}`, request).catch((error: unknown) => {
    throw (error as Error).name === 'AbortError'
      ? error
      : new GatewayError('this member is not responding', unavailable);
  });
  if (isAccessRejection(response)) throw new PageRejectedError((await response.text()).trim());
  return response;
}

/** The member's rules for origins and hosts respond in plain text, unlike its gateway. */
function isAccessRejection({ status, headers }: Response): boolean {
  return (status === 403 || status === 421) && headers.get('Content-Type')?.startsWith('text/plain') === true;
}

/** A proxy's JSON may have a `code` too, but only the gateway repeats its message as `error`. */
function isMemberError(body: unknown): body is { readonly message: string; readonly code: number } {
  const { error, message, code } = (body ?? {}) as Record<string, unknown>;
  return typeof message === 'string' && error === message && typeof code === 'number';
}

/** A proxy may have sent its own page, or the connection broke within the body. */
function invalidResponse({ status }: Response): GatewayError {
  return new GatewayError(`no valid response from the member (HTTP status ${status})`, unavailable);
}

/** Builds the error of a call that was sent with `token`. An authentication error also asks for a login. */
function callError(message: string, code: number, token: string | undefined): GatewayError {
  const reason = message.replace(/^etcdserver: /, '');
  if (code === unauthenticated || loginErrors.has(reason)) tokenRejected(token);
  return new GatewayError(reason, code);
}

async function* linesOf(response: Response): AsyncGenerator<string> {
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  // A long line arrives in many chunks, which are joined only once it is complete.
  let pieces: string[] = [];
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) break;
      const lines = value.split('\n');
      if (lines.length > 1) {
        yield [...pieces, lines[0]].join('');
        yield* lines.slice(1, -1);
        pieces = [];
      }
      pieces.push(lines.at(-1)!);
    }
    const rest = pieces.join('');
    if (rest !== '') yield rest;
  } finally {
    await reader.cancel().catch(() => {});
  }
}
