/**
 * Enforces `--cors` and `--host-whitelist` for plain HTTP. Browsers send a simple POST or a
 * WebSocket handshake to any origin without a preflight, so withholding CORS headers is not enough:
 * the request is rejected before it has an effect. After DNS rebinding a foreign page counts as
 * same-origin, so without TLS the Host header is checked, too.
 */
import { isIP } from 'node:net';
import { type Logger, plainAddress } from '@quorate/base';
import type { HttpListener, HttpRequest, HttpResponse, WebSocketListener } from '@quorate/rpc';
import { isEncrypted } from '@quorate/rpc/tls';
import { errorText } from './respond.ts';

export interface HttpAccess {
  /**
   * Allowed origins, such as `http://example.com:8080`. The member's own origin is always allowed,
   * so `self` allows no other. `*` or an empty list allows all.
   */
  readonly origins: readonly string[];
  /**
   * Accepted host names, without port. `auto` accepts IP addresses, `localhost` and `ownHosts` on
   * loopback connections, and any name on others. `*` or an empty list accepts all.
   */
  readonly hosts: readonly string[];
  /** Host names in the member's own URLs. */
  readonly ownHosts?: readonly string[];
}

/** Returns the rules for a gateway that exists only for the dashboard: same-origin by default. */
export function dashboardAccess(access: HttpAccess): HttpAccess {
  const { origins, hosts } = access;
  return { ...access, origins: origins.length > 0 ? origins : ['self'], hosts: hosts.length > 0 ? hosts : ['auto'] };
}

/** Passes allowed requests to `listener`, responds to preflights, and rejects the rest. */
export function withAccess(listener: HttpListener, access: HttpAccess, logger: Logger): HttpListener {
  return (request, response) => {
    if (isMisdirected(request, access)) {
      rejectHost(request, response, logger);
      return;
    }
    if (isForbiddenOrigin(request, access)) {
      rejectOrigin(request, response, logger);
      return;
    }
    const origin = allowedOrigin(request, access);
    if (origin !== undefined) allow(response, origin);
    if (request.method !== 'OPTIONS') {
      listener(request, response);
      return;
    }
    request.resume();
    response.end();
  };
}

/** Applies the same rules to WebSocket handshakes. */
export function withWebSocketAccess(listener: WebSocketListener, access: HttpAccess): WebSocketListener {
  return (request, socket, head) => {
    if (isMisdirected(request, access)) socket.end('HTTP/1.1 421 Misdirected Request\r\n\r\n');
    else if (isForbiddenOrigin(request, access)) socket.end('HTTP/1.1 403 Forbidden\r\n\r\n');
    else listener(request, socket, head);
  };
}

/** Returns whether the Host header names a host other than this member. */
function isMisdirected({ socket, headers }: HttpRequest, { hosts, ownHosts = [] }: HttpAccess): boolean {
  const host = hostOf(headers.host);
  if (isEncrypted(socket) || isOpen(hosts)) return false;
  if (hosts.some((listed) => listed !== 'auto' && listed === host)) return false;
  if (!hosts.includes('auto')) return true;
  const isLoopback = /^(?:127\.|::1$)/.test(plainAddress(socket.localAddress));
  const name = host.toLowerCase();
  return isLoopback && !(isIP(name) !== 0 || /(?:^|\.)localhost$/.test(name) || ownHosts.includes(name));
}

/**
 * Returns whether the request comes from a disallowed origin. Non-browser clients send no Origin.
 */
function isForbiddenOrigin(request: HttpRequest, access: HttpAccess): boolean {
  return request.headers.origin !== undefined && allowedOrigin(request, access) === undefined && !isSameOrigin(request);
}

/**
 * Sec-Fetch-Site stays correct behind a proxy that rewrites Host, but browsers send it only over
 * HTTPS and to loopback.
 */
function isSameOrigin({ headers }: HttpRequest): boolean {
  const { origin = '', host = '', 'sec-fetch-site': site } = headers;
  if (site !== undefined) return site === 'same-origin';
  return ['http', 'https'].some((scheme) => originOf(`${scheme}://${host}`) === origin);
}

/**
 * Returns the value for `Access-Control-Allow-Origin`, or undefined if the origin is not listed.
 */
function allowedOrigin({ headers }: HttpRequest, { origins }: HttpAccess): string | undefined {
  if (isOpen(origins)) return '*';
  const { origin } = headers;
  return origin !== undefined && origins.some((one) => originOf(one) === originOf(origin)) ? origin : undefined;
}

function isOpen(names: readonly string[]): boolean {
  return names.length === 0 || names.includes('*');
}

/**
 * Normalizes an HTTP origin as browsers do, without the default port. Other schemes stay as they
 * are: URL turns them into `null`, which is the origin of every sandboxed page.
 */
function originOf(text: string): string {
  return /^https?:/i.test(text) && URL.canParse(text) ? new URL(text).origin : text;
}

/** Strips the port and IPv6 brackets from a Host header. */
function hostOf(host = ''): string {
  const found = /^(?:\[(.*)\]|([^:]*))(?::\d*)?$/.exec(host);
  return found?.[1] ?? found?.[2] ?? host;
}

function allow(response: HttpResponse, origin: string): void {
  response.setHeader('Access-Control-Allow-Methods', 'POST, GET, OPTIONS, PUT, DELETE');
  response.setHeader('Access-Control-Allow-Origin', origin);
  response.setHeader('Access-Control-Allow-Headers', 'accept, content-type, authorization');
}

function rejectOrigin(request: HttpRequest, response: HttpResponse, logger: Logger): void {
  const origin = request.headers.origin?.slice(0, 300);
  logger.warn('rejected HTTP request from an origin that --cors does not allow', { origin });
  request.resume();
  errorText(response, 403, 'origin not allowed: add it to --cors');
}

function rejectHost(request: HttpRequest, response: HttpResponse, logger: Logger): void {
  // Truncate to the maximum host name length, because unauthenticated clients can trigger this log.
  const host = hostOf(request.headers.host).slice(0, 255);
  logger.warn('rejecting HTTP request to prevent DNS rebinding attacks', { host });
  request.resume();
  errorText(
    response,
    421,
    `
kvd received your request, but the Host header was unrecognized.

To fix this, choose one of the following options:
- Enable TLS, then any HTTPS request will be allowed.
- Add the hostname you want to use to the whitelist in settings.
  - e.g. kvd --host-whitelist ${JSON.stringify(host)}

This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).
`,
  );
}
