export { warnOfMissingCas } from './ca-file.ts';
export {
  type CertificateRequest,
  type DistinguishedName,
  type RevocationListRequest,
  writeCertificate,
  writeRevocationList,
} from './certificate.ts';
export { channelBinding } from './channel-binding.ts';
export { isCipherSuite } from './cipher-suites.ts';
export { haveCommonCa } from './common-ca.ts';
export { type H2ClientTlsOptions, h2ClientContexts, h2ConnectOptions } from './h2-client.ts';
export { isEncrypted } from './is-encrypted.ts';
export { readTlsFile } from './read-tls-file.ts';
export { FileReloader } from './reload-files.ts';
export { type SelfSignedOptions, selfSignedFiles } from './self-signed.ts';
export { TlsError, type TlsSettings, type TlsVersion, tlsDefaults, wantsClientCertificate } from './settings.ts';
export type { TlsAcceptorOptions } from './tls-acceptor.ts';
export { TlsDialer } from './tls-dialer.ts';
export { clientTrust, perTrustPeriod } from './trust-anchors.ts';
export { clientCertificateProblem, serverCertificateProblem } from './unsupported-certificate.ts';
export { certificatesInFile, hasCertificate, intermediatesOf, validityOf } from './x509.ts';
