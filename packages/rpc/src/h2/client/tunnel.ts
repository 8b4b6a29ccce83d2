/** Reaches a server through an HTTP proxy with a CONNECT request. */
import { request } from 'node:http';
import { isIPv6, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { ConnectOptions, ProxyAddress } from '../../client-api.ts';
import { failureOf } from './dial.ts';

/** Receives the outcome of {@link openTunnel}. */
export interface TunnelListener {
  /** `socket` leads to the server. With TLS, it wraps the socket to the proxy, and closes with it. */
  tunnelOpened(socket: Socket): void;
  /** May be called more than once. `reason` never contains the credentials. */
  tunnelFailed(reason: string): void;
}

/**
 * Asks the proxy at the other end of `toProxy` for a tunnel. The proxy resolves the server's name,
 * and the certificate must match that name. The caller owns `toProxy`, and limits the time.
 */
export function openTunnel(
  toProxy: Socket,
  { credentials }: ProxyAddress,
  { host, port, tls }: Pick<ConnectOptions, 'host' | 'port' | 'tls'>,
  listener: TunnelListener,
): void {
  const secure = tls?.connectOptions(host);
  const target = `${isIPv6(host) ? `[${host}]` : host}:${port}`;
  const authorization =
    credentials === undefined ? {} : { 'Proxy-Authorization': `Basic ${Buffer.from(credentials).toString('base64')}` };
  const headers = { Host: target, ...authorization };
  const failed = (error: Error): void => listener.tunnelFailed(failureOf(error, 'proxy'));
  toProxy.on('error', failed);
  request({ method: 'CONNECT', path: target, headers, createConnection: () => toProxy })
    .on('error', failed)
    .on('connect', ({ statusCode = 0 }, _socket, head) => {
      if (statusCode < 200 || statusCode > 299) return listener.tunnelFailed(`HTTP status ${statusCode}`);
      toProxy.off('error', failed);
      // The server's first frames can arrive together with the proxy's response.
      if (head.length > 0) toProxy.unshift(head);
      listener.tunnelOpened(secure === undefined ? toProxy : connectTls({ ...secure, socket: toProxy }));
    })
    .end();
}
