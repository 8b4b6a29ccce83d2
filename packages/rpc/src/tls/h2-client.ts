/**
 * TLS options for HTTP/2 clients, both in the library and between members: the client certificate
 * and server hostname verification.
 */
import { constants } from 'node:crypto';
import { isIP } from 'node:net';
import {
  type ConnectionOptions,
  checkServerIdentity,
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
} from 'node:tls';
import { clientTrust, type PemFiles, perTrustPeriod } from './trust-anchors.ts';

/**
 * Returns a getter for a client's secure context, which changes when an intermediate CA expires or
 * becomes valid. Throws if the certificates are unusable.
 */
export function h2ClientContexts(options: SecureContextOptions & PemFiles): () => SecureContext {
  // HTTP/2 forbids renegotiation (RFC 9113, 9.2.1). `disableRenegotiation` has no effect on client
  // sockets.
  const secureOptions = constants.SSL_OP_NO_RENEGOTIATION;
  return perTrustPeriod(options, (wallMs) =>
    createSecureContext({ ...options, ...clientTrust(options, wallMs), secureOptions }),
  );
}

/** TLS options of a client connection, other than the host. */
export interface H2ClientTlsOptions {
  readonly secureContext: SecureContext;
  /** Whether to verify the server certificate. */
  readonly verifies: boolean;
  /** The name that the server certificate must match. Defaults to the host. */
  readonly serverName?: string | undefined;
}

/** Returns the options for `tls.connect`. */
export function h2ConnectOptions(
  host: string,
  { secureContext, verifies, serverName = host }: H2ClientTlsOptions,
): ConnectionOptions {
  return {
    host,
    secureContext,
    ALPNProtocols: ['h2'],
    rejectUnauthorized: verifies,
    checkServerIdentity: (_, certificate) => checkServerIdentity(serverName, certificate),
    // SNI does not allow IP addresses (RFC 6066, section 3).
    ...(isIP(serverName) === 0 ? { servername: serverName } : {}),
  };
}
