/**
 * Accepts TLS connections: performs the handshake with a timeout, checks the client certificate,
 * and calls `onSecure`. Rejected connections are logged and closed. Each connection uses the
 * current certificate, CA and revocation files.
 */
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type SecureContextOptions, type Server, type TLSSocket } from 'node:tls';
import { type Logger, openSslReason, plainAddress } from '@quorate/base';
import { checkReloadedCas } from './ca-file.ts';
import { clientRejection, verificationFailure } from './client-rules.ts';
import { contextOptionsOf } from './context-options.ts';
import { FileReloader } from './reload-files.ts';
import { revokedSerials } from './revocation.ts';
import { checkTlsSettings, type TlsSettings, wantsClientCertificate } from './settings.ts';
import { type PemFiles, perTrustPeriod, type ServerTrust, serverTrust } from './trust-anchors.ts';

export interface TlsAcceptorOptions {
  readonly settings: TlsSettings;
  readonly logger: Logger;
  readonly handshakeTimeoutMs: number;
  /** Called with each accepted connection. Its `alpnProtocol` is `h2`, `http/1.1` or false. */
  readonly onSecure: (socket: TLSSocket) => void;
}

type ContextOptions = SecureContextOptions & PemFiles;

export class TlsAcceptor {
  readonly #options: TlsAcceptorOptions;
  /** The server that performs handshakes. It changes with the files and their trust anchors. */
  readonly #servers: FileReloader<() => Server>;
  readonly #revoked: FileReloader<ReadonlySet<string>>;
  /** Connections in the handshake or certificate check, by remote address. */
  readonly #pending = new Map<string, Socket>();

  /** Throws TlsError if the settings or files are invalid. */
  constructor(options: TlsAcceptorOptions) {
    this.#options = options;
    const { settings } = options;
    checkTlsSettings(settings);
    this.#servers = new FileReloader({
      paths: [settings.certFile, settings.keyFile, settings.trustedCaFile],
      make: (contents) => {
        const context = acceptorOptions(settings, contents);
        return perTrustPeriod(context, (wallMs) => this.#createServer(context, wallMs));
      },
      checkChange: ([, , ca]) => checkReloadedCas(settings, ca),
      onFailure: (error) => this.#logReloadFailure(error),
    });
    this.#revoked = new FileReloader({
      paths: [settings.crlFile],
      make: ([list]) => (list === undefined ? new Set<string>() : revokedSerials(list)),
      onFailure: (error) => this.#logReloadFailure(error),
    });
  }

  /** Starts the handshake on a new connection, from which nothing may have been read. */
  accept(socket: Socket): void {
    const server = this.#servers.current();
    const remote = remoteOf(socket);
    this.#pending.set(remote, socket);
    socket.once('close', () => {
      if (this.#pending.get(remote) === socket) this.#pending.delete(remote);
    });
    // Close immediately if the client rejects our certificate and disconnects.
    const { allowHalfOpen } = socket;
    socket.allowHalfOpen = false;
    server.emit('connection', socket);
    socket.allowHalfOpen = allowHalfOpen;
  }

  /** Destroys the connections that have not been handed over yet. */
  close(): void {
    for (const socket of [...this.#pending.values()]) socket.destroy();
  }

  /** Throws if the files are unusable, for example if the key does not match the certificate. */
  #createServer(context: ContextOptions, wallMs: number): Server {
    const { settings, handshakeTimeoutMs } = this.#options;
    const trust = serverTrust(context, wallMs);
    const server = createServer({
      ...context,
      ...trust.options,
      ALPNProtocols: ['h2', 'http/1.1'],
      handshakeTimeout: handshakeTimeoutMs,
      requestCert: wantsClientCertificate(settings),
      // OpenSSL cannot verify a pinned certificate. `clientRejection` rejects all others that fail.
      rejectUnauthorized: trust.pinned.length === 0,
    });
    server.on('secureConnection', (socket) => void this.#admit(socket, trust));
    server.on('tlsClientError', (error, socket) => {
      const reason = rejectionOf(error, socket);
      if (reason === undefined) socket.destroy();
      else this.#reject(socket, reason);
    });
    return server;
  }

  async #admit(socket: TLSSocket, { pinned }: ServerTrust): Promise<void> {
    const { settings, onSecure } = this.#options;
    // Handles resets and renegotiation attempts, which Node.js reports without closing the socket.
    socket.on('error', () => socket.destroy());
    // HTTP/2 forbids renegotiation (RFC 9113, 9.2.1), and Go servers never support it.
    socket.disableRenegotiation();
    if (wantsClientCertificate(settings)) {
      const rejection = await clientRejection(socket, settings, { revoked: this.#revoked.current, pinned });
      if (socket.destroyed) return;
      if (rejection !== undefined) {
        this.#reject(socket, rejection);
        return;
      }
    }
    // The server owns the connection from here on.
    const remote = remoteOf(socket);
    socket.allowHalfOpen = this.#pending.get(remote)?.allowHalfOpen ?? false;
    this.#pending.delete(remote);
    onSecure(socket);
  }

  #reject(socket: TLSSocket, error: string): void {
    this.#options.logger.warn('rejected connection', { remote: rejectedRemoteOf(socket), error });
    socket.destroy();
  }

  #logReloadFailure(error: Error): void {
    this.#options.logger.error('changed TLS files are invalid; the previous ones stay in use', {
      error: error.message,
    });
  }
}

/**
 * Returns the remote address to log for a rejected connection. A closed TLS socket no longer has
 * one, but the TCP socket below it, which Node.js keeps in a private field, has cached it.
 */
export function rejectedRemoteOf(socket: Socket): string {
  if (socket.remoteAddress !== undefined) return remoteOf(socket);
  const { _parent: tcp } = socket as unknown as { readonly _parent?: Socket | null };
  return tcp?.remoteAddress === undefined ? 'unknown' : remoteOf(tcp);
}

function remoteOf({ remoteAddress, remotePort }: Socket): string {
  return `${plainAddress(remoteAddress)}:${remotePort}`;
}

function acceptorOptions(settings: TlsSettings, contents: readonly (Buffer | undefined)[]): ContextOptions {
  return {
    ...contextOptionsOf(settings, contents),
    // A resumed session skips the certificate check, which would let a revoked client in.
    ...(wantsClientCertificate(settings) ? { secureOptions: constants.SSL_OP_NO_TICKET } : {}),
  };
}

/**
 * Returns the reason for a failed handshake, or undefined for a disconnect, which Node.js often
 * reports in addition to the real error.
 */
function rejectionOf(error: NodeJS.ErrnoException, socket: TLSSocket): string | undefined {
  // Node.js reports a rejected certificate as a connection reset. The socket has the real reason.
  const failure = verificationFailure(socket);
  if (failure !== undefined) return failure;
  if (error.code === 'ECONNRESET') return undefined;
  return openSslReason(error.message) ?? error.message;
}
