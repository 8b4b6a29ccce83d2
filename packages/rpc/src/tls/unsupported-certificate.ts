/**
 * Detects certificates that Go accepts and OpenSSL rejects, so that a member can name the cause at
 * startup. Accepting them would require verifying chains without OpenSSL.
 */
import type { X509Certificate } from 'node:crypto';
import { derValues } from './der.ts';
import { type TlsSettings, wantsClientCertificate } from './settings.ts';
import { certificatesInFile, ExtensionId, extensionOf, isSelfSigned, signerKeyType, UsageId } from './x509.ts';

/** Returns why Node.js rejects the certificate that a port presents, or undefined. */
export function serverCertificateProblem({ certFile, trustedCaFile }: TlsSettings): string | undefined {
  const certificate = unpinnedCertificate(certFile, trustedCaFile);
  return certificate && (subjectProblem(certificate, certFile) ?? anyUsageProblem(certificate, certFile, 'server'));
}

/**
 * Returns why a peer with the same settings rejects the certificate of outgoing connections, or
 * undefined.
 */
export function clientCertificateProblem(settings: TlsSettings): string | undefined {
  if (!wantsClientCertificate(settings)) return undefined;
  const file = settings.clientCertFile || settings.certFile;
  const certificate = unpinnedCertificate(file, settings.trustedCaFile);
  if (certificate === undefined) return undefined;
  return (
    subjectProblem(certificate, file) ??
    keyUsageProblem(certificate, file) ??
    anyUsageProblem(certificate, file, 'client')
  );
}

/** Returns the certificate in `file`, unless the CA file contains it too. */
function unpinnedCertificate(file: string, caFile: string): X509Certificate | undefined {
  const [certificate] = certificatesInFile(file);
  return certificatesInFile(caFile).some(({ raw }) => certificate?.raw.equals(raw)) ? undefined : certificate;
}

/** OpenSSL decides whether a certificate is self-signed from its names, key IDs and key type. */
function subjectProblem(certificate: X509Certificate, file: string): string | undefined {
  if (certificate.subject !== certificate.issuer || isSelfSigned(certificate)) return undefined;
  if (signerKeyType(certificate) !== certificate.publicKey.asymmetricKeyType || namesItsIssuer(certificate)) {
    return undefined;
  }
  return (
    `${file} has the same subject as its CA and lacks key identifiers, so OpenSSL rejects it as self-signed: ` +
    'reissue it with a different subject'
  );
}

/** Returns whether the authority key identifier distinguishes the issuer from the certificate. */
function namesItsIssuer(certificate: X509Certificate): boolean {
  const authority = extensionOf(certificate, ExtensionId.authorityKeyId);
  if (authority === undefined) return false;
  const serialNumberTag = 0x82;
  if (derValues(authority.content).some(({ tag }) => tag === serialNumberTag)) return true;
  return extensionOf(certificate, ExtensionId.subjectKeyId) !== undefined;
}

function keyUsageProblem(certificate: X509Certificate, file: string): string | undefined {
  const digitalSignatureOrKeyAgreement = 0x88;
  const usage = extensionOf(certificate, ExtensionId.keyUsage)?.content[1];
  if (usage === undefined || (usage & digitalSignatureOrKeyAgreement) !== 0) return undefined;
  return `${file} lacks the key usage digitalSignature, which OpenSSL requires of a client: reissue it with that usage`;
}

function anyUsageProblem(certificate: X509Certificate, file: string, role: 'client' | 'server'): string | undefined {
  // Despite its name, `keyUsage` lists the extended key usages.
  const usages = certificate.keyUsage ?? [];
  if (!usages.includes(UsageId.any) || usages.includes(UsageId[role])) return undefined;
  return `${file} relies on anyExtendedKeyUsage, which OpenSSL ignores: reissue it with ${role}Auth`;
}
