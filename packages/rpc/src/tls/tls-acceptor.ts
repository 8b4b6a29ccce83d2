/**
 * Accepts TLS connections: performs the handshake with a timeout, checks the client certificate,
 * and calls `onSecure`. Rejected connections are logged and closed. Each connection uses the
 * current certificate, CA and revocation files.
 */
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createSecureContext, createServer, type SecureContextOptions, type Server, type TLSSocket } from 'node:tls';
import { type Logger, openSslReason, plainAddress } from '@quorate/base';
import { clientRejection, verificationFailure } from './client-rules.ts';
import { contextOptionsOf } from './context-options.ts';
import { FileReloader } from './reload-files.ts';
import { revokedSerials } from './revocation.ts';
import { checkTlsSettings, type TlsSettings, wantsClientCertificate } from './settings.ts';
import { type PemFiles, type ServerTrust, serverTrust } from './trust-anchors.ts';

export interface TlsAcceptorOptions {
  readonly settings: TlsSettings;
  readonly logger: Logger;
  readonly handshakeTimeoutMs: number;
  /** Called with each accepted connection. Its `alpnProtocol` is `h2`, `http/1.1` or false. */
  readonly onSecure: (socket: TLSSocket) => void;
}

type ContextOptions = SecureContextOptions & PemFiles;

/** A server that performs handshakes, with the files and trust anchors that it was built from. */
interface Handshaker {
  readonly server: Server;
  readonly context: ContextOptions;
  readonly trust: ServerTrust;
}

export class TlsAcceptor {
  readonly #options: TlsAcceptorOptions;
  readonly #contexts: FileReloader<ContextOptions>;
  readonly #revoked: FileReloader<ReadonlySet<string>>;
  /** Replaced when the files change, or a trust anchor expires or becomes valid. */
  #handshaker: Handshaker;
  /** Connections in the handshake or certificate check, by remote address. */
  readonly #pending = new Map<string, Socket>();

  /** Throws TlsError if the settings or files are invalid. */
  constructor(options: TlsAcceptorOptions) {
    this.#options = options;
    const { settings } = options;
    checkTlsSettings(settings);
    this.#contexts = new FileReloader({
      paths: [settings.certFile, settings.keyFile, settings.trustedCaFile],
      make: (contents) => acceptorOptions(settings, contents),
      onFailure: (error) => this.#logReloadFailure(error),
    });
    this.#revoked = new FileReloader({
      paths: [settings.crlFile],
      make: ([list]) => (list === undefined ? new Set<string>() : revokedSerials(list)),
      onFailure: (error) => this.#logReloadFailure(error),
    });
    this.#handshaker = this.#createHandshaker(this.#contexts.current, Date.now());
  }

  /** Starts the handshake on a new connection, from which nothing may have been read. */
  accept(socket: Socket): void {
    const context = this.#contexts.current;
    // OpenSSL uses the system clock, so the trust anchors must use it too.
    const wallMs = Date.now();
    const { fromMs, untilMs } = this.#handshaker.trust;
    if (context !== this.#handshaker.context || wallMs < fromMs || wallMs >= untilMs) {
      this.#handshaker = this.#createHandshaker(context, wallMs);
    }
    const remote = remoteOf(socket);
    this.#pending.set(remote, socket);
    socket.once('close', () => {
      if (this.#pending.get(remote) === socket) this.#pending.delete(remote);
    });
    // Close immediately if the client rejects our certificate and disconnects.
    const { allowHalfOpen } = socket;
    socket.allowHalfOpen = false;
    this.#handshaker.server.emit('connection', socket);
    socket.allowHalfOpen = allowHalfOpen;
  }

  /** Destroys the connections that have not been handed over yet. */
  close(): void {
    for (const socket of [...this.#pending.values()]) socket.destroy();
  }

  #createHandshaker(context: ContextOptions, wallMs: number): Handshaker {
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
    return { server, context, trust };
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
  const options: ContextOptions = {
    ...contextOptionsOf(settings, contents),
    // A resumed session skips the certificate check, which would let a revoked client in.
    ...(wantsClientCertificate(settings) ? { secureOptions: constants.SSL_OP_NO_TICKET } : {}),
  };
  // Throws on a key mismatch before the options are put into use.
  createSecureContext({ ...options, ...serverTrust(options, Date.now()).options });
  return options;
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
