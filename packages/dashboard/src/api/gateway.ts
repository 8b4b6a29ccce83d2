/**
 * Calls the JSON gateway of the member that served the page. The dashboard uses only the gateway
 * and /metrics, so it has exactly the permissions of its user.
 */
import type { RangeResponse } from './messages.ts';
import { session, tokenRejected, untilUserLeaves } from './session.ts';

const loginEnded = 'you are no longer logged in';

/** Errors that only a new login resolves. */
const loginErrors: ReadonlyMap<string, string> = new Map([
  ['invalid auth token', loginEnded],
  ['revision of auth store is old', loginEnded],
  ['user name is empty', 'you are not logged in'],
]);

const timedOut = 'the cluster did not respond in time';

/** Errors that a request also gets if an earlier copy of it has succeeded. */
const repeatErrors: ReadonlyMap<string, string> = new Map([
  ['user name already exists', 'a user with this name already exists'],
  ['user name not found', 'the user does not exist'],
  ['role name already exists', 'a role with this name already exists'],
  ['role name not found', 'the role does not exist'],
  ['role is not granted to the user', 'the user does not have this role'],
  ['permission is not granted to the role', 'the role does not have this permission'],
  ['requested lease not found', 'the lease has expired or been revoked'],
  ['member not found', 'the cluster has no such member'],
  ['member ID already exist', 'the cluster already has this member'],
  ['Peer URLs already exists', 'a member already has this peer URL'],
  ['can only promote a learner member', 'the member already votes'],
  ['not leader', 'this member is not the leader'],
  ['mvcc: required revision has been compacted', 'the history at that revision has been compacted'],
]);

const otherErrors: ReadonlyMap<string, string> = new Map([
  ['too many learner members in cluster', 'the cluster has as many learners as it allows; promote or remove one'],
  ['mvcc: required revision is a future revision', 'this member has not reached that revision'],
  ['mvcc: database space exceeded', 'the store is full; the Cluster view shows how to free space'],
  ['request is too large', 'the request is larger than --max-request-bytes allows'],
  ['key is not provided', 'the key must not be empty'],
  ['invalid auth management', 'the root user and its root role must stay while authentication is enabled'],
  ['root user does not exist', 'there is no user named root; add it, and grant it the root role'],
  ['root user does not have root role', 'the root user needs the root role; grant it first'],
  ['authentication failed, invalid user ID or password', 'the user name or the password is wrong'],
  ['given member URLs are invalid', 'the peer URL must have the form http://host:port or https://host:port'],
  ['can only promote a learner member which is in sync with leader', 'the learner has not caught up with the leader'],
  ['re-configuration failed due to not enough started members', 'too few members would be running for a quorum'],
  ['unhealthy cluster', 'the change could cost the quorum, because a member is down or has only just connected'],
  ['rpc not supported for learner', 'this member is a learner; use the dashboard of a voting member'],
  ['no leader', 'the cluster has no leader'],
  ['context deadline exceeded', timedOut],
  ['request timed out', timedOut],
]);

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

export interface StreamOptions {
  readonly signal?: AbortSignal | undefined;
  /** The request fails if no data arrives for this long. Its total duration has no limit. */
  readonly silenceSeconds: number;
  /** Receives the HTTP headers before the first response. */
  readonly onHeaders?: (headers: Headers) => void;
}

/** A call waits this much longer than its server-side timeout, so that the member's own error can arrive. */
const graceSeconds = 10;

const unavailable = 14;
const permissionDenied = 7;
const failedPrecondition = 9;
const unauthenticated = 16;

/**
 * Calls the unary method at `/v3/<path>`. Rejects with GatewayError. It also rejects if the user has
 * left in the meantime, because the caller's next step would be sent with the next user's token.
 */
export async function call<Result>(path: string, request: object = {}, options: CallOptions = {}): Promise<Result> {
  const { token } = session();
  const userLeft = untilUserLeaves();
  const { seconds = 10 } = options;
  const limits = { seconds, silenceSeconds: seconds + graceSeconds };
  const { response, lines } = await send(path, JSON.stringify(request), { ...options, ...limits });
  const body: unknown = await textOf(lines)
    .then(JSON.parse)
    .catch(() => undefined);
  if (userLeft.aborted) throw new GatewayError('the user has logged out', unavailable);
  if (response.ok && typeof body === 'object' && body !== null) return body as Result;
  if (isMemberError(body)) throw callError(body.message, body.code, token);
  throw invalidResponse(response);
}

/** Returns a function that sends range requests until `signal` is aborted. */
export function rangeReader(signal?: AbortSignal): (request: object) => Promise<RangeResponse> {
  return (request) => call<RangeResponse>('kv/range', request, { signal });
}

/** Sends `requests` to a streaming method and yields its responses. */
export async function* stream<Result>(
  path: string,
  requests: readonly object[],
  options: StreamOptions,
): AsyncGenerator<Result> {
  const { token } = session();
  const { response, lines } = await send(path, requests.map((request) => JSON.stringify(request)).join('\n'), options);
  options.onHeaders?.(response.headers);
  try {
    for await (const line of lines) {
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

/** Checks whether the success of an earlier copy of the request would explain an error. */
export function isRepeatError(error: unknown): boolean {
  return error instanceof GatewayError && repeatErrors.has(error.reason);
}

/**
 * Returns a clause that explains a member's error to the user. The gateway identifies an error only by
 * etcd's message, here without `etcdserver: `. A message that needs no explanation stays as it is.
 */
function explanationOf(reason: string): string {
  return loginErrors.get(reason) ?? repeatErrors.get(reason) ?? otherErrors.get(reason) ?? reason;
}

async function send(
  path: string,
  body: string,
  { signal, seconds, silenceSeconds, isBoundedPage }: CallOptions & StreamOptions,
): Promise<{ readonly response: Response; readonly lines: AsyncGenerator<string> }> {
  const { token } = session();
  const headers: Record<string, string> = { 'Content-Type': 'application/json' };
  if (token !== undefined) headers['Authorization'] = token;
  if (seconds !== undefined) headers['Grpc-Timeout'] = `${seconds}S`;
  if (isBoundedPage) headers['Grpc-Metadata-Quorate-Bounded-Page'] = 'true';
  const timeout = new SilenceTimeout(silenceSeconds);
  const request = { method: 'POST', headers, body, signal: AbortSignal.any([timeout.signal, signal ?? []].flat()) };
  const response = await timeout.limit(fetch(`v3/${path}`, request)).catch((error: unknown) => {
    throw signal?.aborted ? error : new GatewayError('this member is not responding', unavailable);
  });
  const lines = linesOf(response, timeout);
  if (isAccessRejection(response)) throw new PageRejectedError((await textOf(lines)).trim());
  return { response, lines };
}

/** Aborts a request whose connection has died silently, for which a browser would wait indefinitely. */
class SilenceTimeout {
  readonly #controller = new AbortController();
  readonly signal: AbortSignal = this.#controller.signal;
  readonly #seconds: number;

  constructor(seconds: number) {
    this.#seconds = seconds;
  }

  /** Awaits the next part of the response, and aborts `signal` if that takes too long. */
  limit<T>(part: Promise<T>): Promise<T> {
    const timer = setTimeout(() => this.#controller.abort(), 1_000 * this.#seconds);
    return part.finally(() => clearTimeout(timer));
  }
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

async function textOf(lines: AsyncIterable<string>): Promise<string> {
  let text = '';
  for await (const line of lines) text += `${line}\n`;
  return text;
}

async function* linesOf(response: Response, timeout: SilenceTimeout): AsyncGenerator<string> {
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  // A long line arrives in many chunks, which are joined only once it is complete.
  let pieces: string[] = [];
  try {
    for (;;) {
      const { done, value } = await timeout.limit(reader.read());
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
