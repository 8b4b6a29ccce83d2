/**
 * TLS for clients of HTTP/2, which are the library's and members that connect to others: what
 * they show, and the check that the server's certificate has the name it was reached by.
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

/** What a client trusts and shows. Throws Error for certificates that cannot be used. */
export function h2ClientContext(options: SecureContextOptions): SecureContext {
  // HTTP/2 forbids to negotiate again (RFC 9113, 9.2.1). `disableRenegotiation` of a socket has no
  // effect at a client's end.
  return createSecureContext({ ...options, secureOptions: constants.SSL_OP_NO_RENEGOTIATION });
}

/** What a connection needs beside the host. */
export interface H2ClientTerms {
  readonly secureContext: SecureContext;
  /** False: any certificate will do. */
  readonly verifies: boolean;
  /** The name that the certificate must be valid for; default: the host. */
  readonly serverName?: string | undefined;
}

/** For `tls.connect`. */
export function h2ConnectOptions(
  host: string,
  { secureContext, verifies, serverName = host }: H2ClientTerms,
): ConnectionOptions {
  return {
    host,
    secureContext,
    ALPNProtocols: ['h2'],
    rejectUnauthorized: verifies,
    checkServerIdentity: (_, certificate) => checkServerIdentity(serverName, certificate),
    // TLS names servers in its handshake, but not by address (RFC 6066, section 3).
    ...(isIP(serverName) === 0 ? { servername: serverName } : {}),
  };
}
