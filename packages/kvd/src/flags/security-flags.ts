/** Flags for TLS, with etcd's names, and for the peer secret. */
import { isCipherSuite } from '@quorate/rpc/tls';
import { bool, type FlagSpec, list, memberFlag, text, uint } from './flag-kinds.ts';
import { FlagValueError } from './go-values.ts';

/** A TLS version in etcd's notation. Empty selects the default of the TLS library. */
export type GoTlsVersion = '' | 'TLS1.2' | 'TLS1.3';

export const securityFlags = {
  certFile: text('Security', '', 'TLS certificate and chain for client connections (PEM).'),
  keyFile: text('Security', '', 'Private key for --cert-file.'),
  clientCertAuth: memberFlag(
    'clientCertAuth',
    bool,
    'Security',
    'Require clients to present a certificate. With authentication enabled, its common name identifies the user of a request that has no token.',
  ),
  trustedCaFile: text(
    'Security',
    '',
    'CA certificates for verifying client certificates. If set, clients must present a certificate.',
  ),
  clientCrlFile: text('Security', '', 'Certificate revocation list for client certificates (DER or PEM).'),
  clientCertAllowedHostname: list(
    'Security',
    'Comma-separated host names. A client certificate must be valid for one of them.',
  ),
  autoTls: bool(
    'Security',
    false,
    'Generate a self-signed certificate for client connections if none is configured. Clients cannot verify it.',
  ),
  peerCertFile: text('Security', '', 'TLS certificate and chain for peer connections (PEM).'),
  peerKeyFile: text('Security', '', 'Private key for --peer-cert-file.'),
  peerClientCertFile: text(
    'Security',
    '',
    'Certificate that this member presents on outgoing peer connections. Defaults to --peer-cert-file.',
  ),
  peerClientKeyFile: text('Security', '', 'Private key for --peer-client-cert-file.'),
  peerClientCertAuth: bool('Security', false, 'Require peers to present a certificate.'),
  peerTrustedCaFile: text(
    'Security',
    '',
    'CA certificates for verifying peer certificates. If set, peers must present a certificate.',
  ),
  peerCrlFile: text('Security', '', 'Certificate revocation list for peer certificates (DER or PEM).'),
  peerCertAllowedCn: list('Security', 'Comma-separated common names. A peer certificate must have one of them.'),
  peerCertAllowedHostname: list(
    'Security',
    'Comma-separated host names. A peer certificate must be valid for one of them.',
  ),
  peerSkipClientSanVerification: bool(
    'Security',
    false,
    'Skip checking that the certificate of a connecting peer lists its address as a subject alternative name.',
  ),
  peerAutoTls: bool(
    'Security',
    false,
    'Generate a self-signed certificate for peer connections if none is configured. Peers do not verify it.',
  ),
  peerSecretFile: text(
    'Security',
    '',
    'File with the shared secret that members use to authenticate each other. During a rotation, it has two secrets, one per line.',
  ),
  peerSecretRequired: bool(
    'Security',
    true,
    'Reject peers without the secret in --peer-secret-file. Without that file, refuse to run with a peer port that is more open than the client ports. Set it to false until all members have the secret, or if only members can reach the peer port.',
  ),
  selfSignedCertValidity: uint('Security', 1, 'Lifetime of generated self-signed certificates, in years.'),
  tlsMinVersion: version('TLS1.2', 'Oldest TLS version to accept: TLS1.2 or TLS1.3.'),
  tlsMaxVersion: version(
    '',
    'Newest TLS version to accept: TLS1.2 or TLS1.3. Defaults to the newest supported version.',
  ),
  cipherSuites: {
    ...list(
      'Security',
      'Comma-separated TLS 1.2 cipher suites, by their Go names. If empty, the default suites are used.',
    ),
    parse: parseSuites,
  },
};

function version(value: GoTlsVersion, help: string): FlagSpec<GoTlsVersion> {
  return { group: 'Security', help, default: value, parse: parseVersion };
}

function parseVersion(given: string): GoTlsVersion {
  if (given === '' || given === 'TLS1.2' || given === 'TLS1.3') return given;
  throw new FlagValueError(`unexpected TLS version ${JSON.stringify(given)} (must be one of: TLS1.2, TLS1.3)`);
}

function parseSuites(given: string): readonly string[] {
  const names = given === '' ? [] : given.split(',');
  const unknown = names.find((name) => !isCipherSuite(name));
  if (unknown !== undefined) throw new FlagValueError(`unexpected TLS cipher suite ${JSON.stringify(unknown)}`);
  return names;
}
