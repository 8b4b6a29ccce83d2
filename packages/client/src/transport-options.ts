/** Options of connections: TLS, pings (`keepaliveTimeMs`), the largest response. */
import type { Endpoint } from './endpoint.ts';

/**
 * Certificates as PEM text, what their files hold. Empty settings mean: TLS with the system's
 * roots.
 */
export interface TlsOptions {
  /** Trusted authorities instead of the system's (etcdctl --cacert). */
  readonly ca?: string | Buffer;
  /** Client certificate (--cert) and its key (--key): both or none. */
  readonly cert?: string | Buffer;
  readonly key?: string | Buffer;
  /** Accepts any server certificate (--insecure-skip-tls-verify). For tests only. */
  readonly skipVerify?: boolean;
  /** The name that server certificates must be valid for, instead of the endpoint's host. */
  readonly serverName?: string;
}

/** Options of a transport, with etcd's defaults. */
export interface GrpcOptions {
  /**
   * Used for endpoints without a scheme, and with https. Undefined: plain, and the system's roots
   * with https.
   */
  readonly tls?: TlsOptions;
  /**
   * Milliseconds without traffic before a ping. Below 10 s is raised to 10 s, as Go's client does;
   * servers forbid more.
   */
  readonly keepaliveTimeMs?: number;
  /** Milliseconds an unanswered ping may take before the connection is given up. */
  readonly keepaliveTimeoutMs?: number;
  /** Largest response; default 2^31-1 bytes. */
  readonly responseBytesMax?: number;
}

/** Size of the largest gRPC message. */
export const grpcBytesMax: number = 2 ** 31 - 1;

const keepaliveTimeMinMs = 10_000;

/** The options of a transport with all defaults filled in. */
export interface TransportSettings extends Required<Omit<GrpcOptions, 'tls'>> {
  readonly tls: TlsOptions | undefined;
}

/**
 * Throws TypeError for certificates that are none. Takes what transports need and no more: the
 * options of a client have its password.
 */
export function settingsOf(options: GrpcOptions): TransportSettings {
  checkPem(options.tls);
  return {
    tls: options.tls,
    keepaliveTimeMs: Math.max(options.keepaliveTimeMs ?? keepaliveTimeMinMs, keepaliveTimeMinMs),
    keepaliveTimeoutMs: options.keepaliveTimeoutMs ?? 6_000,
    responseBytesMax: options.responseBytesMax ?? grpcBytesMax,
  };
}

/** Whether connections to the endpoint use TLS. */
export function isSecure({ security }: Endpoint, { tls }: Pick<TransportSettings, 'tls'>): boolean {
  return security === 'tls' || (security === 'either' && tls !== undefined);
}

/**
 * A path in place of what the file holds would only show as a connection that never comes about.
 */
function checkPem(tls: TlsOptions = {}): void {
  if ((tls.cert === undefined) !== (tls.key === undefined))
    throw new TypeError(
      `tls.cert and tls.key belong together: tls.${tls.key === undefined ? 'key' : 'cert'} is missing`,
    );
  for (const name of ['ca', 'cert', 'key'] as const) {
    const pem = tls[name];
    if (typeof pem !== 'string' || pem.includes('-----BEGIN')) continue;
    throw new TypeError(`tls.${name} must be PEM text, what the file holds, not its path`);
  }
}
