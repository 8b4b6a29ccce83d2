/** Opens a plaintext or TLS client socket, and formats connection errors. */
import { connect, type IpcNetConnectOpts, type Socket, type TcpNetConnectOpts } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { openSslReason } from '@quorate/base';
import type { ConnectOptions } from '../../client-api.ts';
import { HostNames } from '../../host-names.ts';

/**
 * Fraction of the connect timeout given to each resolved address. The Node.js default of 250 ms is
 * too short for distant servers and lossy links.
 */
const attemptShare = 0.25;

/** Opens the socket. Writes are buffered until the TLS handshake completes. */
export function dial(
  options: Pick<ConnectOptions, 'host' | 'port' | 'arrangeAddresses' | 'localAddress' | 'tls' | 'connectTimeoutMs'>,
): Socket {
  const { host, port, localAddress, tls } = options;
  // A certificate cannot match a socket path, so verify against localhost.
  const secure = tls?.connectOptions(port === 0 ? 'localhost' : host);
  const open = (address: TcpNetConnectOpts | IpcNetConnectOpts): Socket =>
    secure === undefined ? connect(address) : connectTls({ ...secure, ...address });
  if (port === 0) return open({ path: host }).setNoDelay(true);
  const names = new HostNames({}, options.arrangeAddresses);
  const autoSelectFamilyAttemptTimeout = options.connectTimeoutMs * attemptShare;
  const families = { autoSelectFamily: true, autoSelectFamilyAttemptTimeout };
  const from = localAddress === undefined ? families : { localAddress };
  const socket = open({ host, port, lookup: names.lookup, ...from });
  return socket.setNoDelay(true).once('close', () => names.cancel());
}

/** Returns a one-line description of why the connection to `address` failed. */
export function failureOf({ message, code }: NodeJS.ErrnoException, address: string): string {
  // An AggregateError from trying several addresses has no message.
  if (message === '') return `connect ${code} ${address}`;
  const reason = openSslReason(message);
  return reason === undefined ? message : `${address}: tls: ${reason}`;
}

/** Describes the protocol of a non-HTTP/2 server, based on its first bytes. */
export function describeProtocol(chunk: Buffer): string {
  if (chunk.toString('latin1', 0, 5) === 'HTTP/') return 'the server speaks HTTP/1, not HTTP/2';
  // A TLS alert, sent because the preface was not a valid ClientHello.
  return chunk[0] === 21 && chunk[1] === 3 ? 'the server speaks TLS' : 'the server does not speak HTTP/2';
}
