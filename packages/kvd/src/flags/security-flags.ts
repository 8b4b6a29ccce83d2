/** The flags of TLS and of the cluster's secret, with etcd's names. */
import { isCipherSuite } from '@quorate/rpc/tls';
import { bool, type FlagSpec, list, ofMember, text, uint } from './flag-kinds.ts';
import { FlagValueError } from './go-values.ts';

/** Empty: the default of the TLS library. */
export type GoTlsVersion = '' | 'TLS1.2' | 'TLS1.3';

export const securityFlags = {
  certFile: text('Security', '', 'Path to the TLS certificate for client connections, with its chain (PEM).'),
  keyFile: text('Security', '', 'Path to the private key of --cert-file.'),
  clientCertAuth: ofMember(
    'clientCertAuth',
    bool,
    'Security',
    'Require clients to present a certificate; with authentication enabled, its common name identifies the user if no token is given.',
  ),
  trustedCaFile: text(
    'Security',
    '',
    'Path to the CA certificates that client certificates are verified with; when set, clients must present one.',
  ),
  clientCrlFile: text('Security', '', 'Path to the revocation list for client certificates (DER or PEM).'),
  clientCertAllowedHostname: list('Security', 'Accepted host names; a client certificate must contain one of them.'),
  autoTls: bool(
    'Security',
    false,
    'Generate a self-signed certificate for client connections if none is given; clients cannot verify it.',
  ),
  peerCertFile: text(
    'Security',
    '',
    'Path to the TLS certificate for connections between members, with its chain (PEM).',
  ),
  peerKeyFile: text('Security', '', 'Path to the private key of --peer-cert-file.'),
  peerClientCertFile: text(
    'Security',
    '',
    'Path to the certificate that this member presents when it connects to others; --peer-cert-file when empty.',
  ),
  peerClientKeyFile: text('Security', '', 'Path to the private key of --peer-client-cert-file.'),
  peerClientCertAuth: bool('Security', false, 'Require other members to present a certificate.'),
  peerTrustedCaFile: text(
    'Security',
    '',
    'Path to the CA certificates that the certificates of members are verified with; when set, members must present one.',
  ),
  peerCrlFile: text('Security', '', 'Path to the revocation list for the certificates of members (DER or PEM).'),
  peerCertAllowedCn: list('Security', 'Accepted common names; the certificate of a member must have one of them.'),
  peerCertAllowedHostname: list(
    'Security',
    'Accepted host names; the certificate of a member must contain one of them.',
  ),
  peerSkipClientSanVerification: bool(
    'Security',
    false,
    'Do not check that the certificate of a connecting member contains its address.',
  ),
  peerAutoTls: bool(
    'Security',
    false,
    'Generate a self-signed certificate for connections between members if none is given; members do not verify it.',
  ),
  peerSecretFile: text(
    'Security',
    '',
    'Path to a file with the secret of the cluster, which members prove to each other; two lines while it is changed.',
  ),
  peerSecretRequired: bool(
    'Security',
    true,
    'Refuse members that do not prove the secret of --peer-secret-file; false until all members have it.',
  ),
  selfSignedCertValidity: uint('Security', 1, 'Validity of generated certificates, in years.'),
  tlsMinVersion: version('TLS1.2', 'Minimum TLS version: TLS1.2 or TLS1.3.'),
  tlsMaxVersion: version('', 'Maximum TLS version: TLS1.2 or TLS1.3; the latest supported when empty.'),
  cipherSuites: {
    ...list(
      'Security',
      'Cipher suites for TLS 1.2, separated by commas, with their names in Go; the defaults when empty.',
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
