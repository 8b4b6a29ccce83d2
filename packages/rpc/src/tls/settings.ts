/** The TLS settings of a port and their validation. */
import { brand } from '@quorate/base';

/** Thrown for an invalid TLS configuration. Uses etcd's message where there is one. */
export class TlsError extends Error {
  static {
    brand(TlsError, 'TlsError');
  }

  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'TlsError';
  }
}

/**
 * TLS settings for one side of a connection. An empty path means that the file is not configured.
 */
export interface TlsSettings {
  /** `--cert-file`: the certificate and its chain in PEM format. */
  readonly certFile: string;
  readonly keyFile: string;
  /**
   * `--peer-client-cert-file`: replaces `certFile` for outgoing connections. Requires
   * `clientKeyFile`, and vice versa.
   */
  readonly clientCertFile: string;
  readonly clientKeyFile: string;
  /**
   * `--trusted-ca-file`: the trusted CA certificates. If set, clients must present a certificate.
   */
  readonly trustedCaFile: string;
  /**
   * `--client-cert-auth`: requires a client certificate. Without `trustedCaFile`, the system CAs
   * are used.
   */
  readonly clientCertAuth: boolean;
  /** `--client-crl-file`: the certificate revocation list. */
  readonly crlFile: string;
  /** Allowed common names of client certificates. Empty allows all. */
  readonly allowedCommonNames: readonly string[];
  /** A client certificate must match one of these hostnames. Empty allows all. */
  readonly allowedHostnames: readonly string[];
  /**
   * Skips checking the client's address against the subject alternative names in its certificate.
   */
  readonly skipClientSanVerify: boolean;
  readonly minVersion: TlsVersion;
  readonly maxVersion: TlsVersion;
  /** Cipher suites for TLS 1.2, using Go's names. Empty selects the Node.js defaults. */
  readonly cipherSuites: readonly string[];
  /**
   * Whether the certificate was generated automatically, in which case peer certificates are not
   * verified.
   */
  readonly isSelfSigned: boolean;
}

export type TlsVersion = 'TLSv1.2' | 'TLSv1.3';

/** Default settings, with no files or restrictions. */
export const tlsDefaults: TlsSettings = {
  certFile: '',
  keyFile: '',
  clientCertFile: '',
  clientKeyFile: '',
  trustedCaFile: '',
  clientCertAuth: false,
  crlFile: '',
  allowedCommonNames: [],
  allowedHostnames: [],
  skipClientSanVerify: false,
  minVersion: 'TLSv1.2',
  maxVersion: 'TLSv1.3',
  cipherSuites: [],
  isSelfSigned: false,
};

/** Throws TlsError if the settings are inconsistent. Does not read the files. */
export function checkTlsSettings(settings: TlsSettings): void {
  const { certFile, keyFile, clientCertFile, clientKeyFile, allowedCommonNames, allowedHostnames } = settings;
  if (certFile === '' || keyFile === '') {
    throw new TlsError(`KeyFile and CertFile must both be present[key: ${keyFile}, cert: ${certFile}]`);
  }
  if ((clientCertFile === '') !== (clientKeyFile === '')) {
    throw new TlsError(
      'ClientKeyFile and ClientCertFile must both be present or both absent: ' +
        `key: ${clientKeyFile}, cert: ${clientCertFile}]`,
    );
  }
  if (allowedCommonNames.length > 0 && allowedHostnames.length > 0) {
    throw new TlsError(
      'AllowedCNs and AllowedHostnames are mutually exclusive ' +
        `(cns=${quoted(allowedCommonNames)}, hostnames=${quoted(allowedHostnames)})`,
    );
  }
}

/** Returns whether clients must present a certificate. */
export function wantsClientCertificate({ clientCertAuth, trustedCaFile }: TlsSettings): boolean {
  return clientCertAuth || trustedCaFile !== '';
}

function quoted(texts: readonly string[]): string {
  return `[${texts.map((text) => JSON.stringify(text)).join(' ')}]`;
}
