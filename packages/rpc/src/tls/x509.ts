/** Reads PEM bundles, and the certificate fields that X509Certificate does not expose. */
import { X509Certificate } from 'node:crypto';
import { DerTag, type DerValue, der, derValues, oid } from './der.ts';
import { readTlsFile } from './read-tls-file.ts';

/** OIDs of certificate extensions (RFC 5280, 4.2.1), and Netscape's predecessor of key usages. */
export const ExtensionId = {
  subjectKeyId: '2.5.29.14',
  keyUsage: '2.5.29.15',
  subjectAltName: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  nameConstraints: '2.5.29.30',
  authorityKeyId: '2.5.29.35',
  extendedKeyUsage: '2.5.29.37',
  netscapeType: '2.16.840.1.113730.1.1',
} as const;

/** OIDs of extended key usages. */
export const UsageId = { server: '1.3.6.1.5.5.7.3.1', client: '1.3.6.1.5.5.7.3.2', any: '2.5.29.37.0' } as const;

const pemPattern = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

/** Returns the certificates in a PEM bundle, without any that are malformed. */
export function certificatesIn(bundle: string | Buffer | undefined): X509Certificate[] {
  return (textOf(bundle).match(pemPattern) ?? []).flatMap((pem) => parse(pem) ?? []);
}

/** Returns no certificates if the file is unreadable, which the port that uses it reports. */
export function certificatesInFile(path: string): X509Certificate[] {
  try {
    return certificatesIn(readTlsFile(path));
  } catch {
    return [];
  }
}

/**
 * Returns whether OpenSSL reads any certificate from a PEM bundle. It also knows labels such as
 * `TRUSTED CERTIFICATE`, and stops at the first malformed block.
 */
export function hasCertificate(bundle: string | Buffer): boolean {
  // X509Certificate also accepts DER, which a secure context ignores.
  if (!bundle.includes('-----BEGIN ')) return false;
  try {
    new X509Certificate(bundle);
    return true;
  } catch {
    return false;
  }
}

/** Replaces each certificate for which `replace` returns text, and keeps the rest of the bundle. */
export function replaceCertificates(
  bundle: string | Buffer,
  replace: (certificate: X509Certificate) => string | undefined,
): Buffer {
  const text = textOf(bundle).replace(pemPattern, (pem) => {
    const certificate = parse(pem);
    return (certificate && replace(certificate)) ?? pem;
  });
  return Buffer.from(text, 'latin1');
}

export function toPem(label: string, bytes: Buffer): string {
  const lines = bytes.toString('base64').match(/.{1,64}/g) ?? [];
  return `-----BEGIN ${label}-----\n${lines.join('\n')}\n-----END ${label}-----\n`;
}

export function isSelfSigned(certificate: X509Certificate): boolean {
  return certificate.subject === certificate.issuer && certificate.verify(certificate.publicKey);
}

export function isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

/**
 * Returns the intermediate CAs above `leaf` that are among `candidates`, starting with its issuer.
 * Of several versions of a CA, it picks one that is valid at `wallMs`, and then the last to expire.
 */
export function intermediatesOf(
  leaf: X509Certificate,
  candidates: readonly X509Certificate[],
  wallMs: number,
): X509Certificate[] {
  const validFirst = [...candidates].sort(
    (a, b) => Number(isValidAt(b, wallMs)) - Number(isValidAt(a, wallMs)) || validityOf(b)[1] - validityOf(a)[1],
  );
  const chain = [leaf];
  for (let last = leaf; !isSelfSigned(last); last = chain.at(-1)!) {
    const issuer = validFirst.find((one) => !chain.includes(one) && isIssuedBy(last, one));
    if (issuer === undefined) break;
    chain.push(issuer);
  }
  // The other side can use a root only if it already has it.
  return chain.slice(1).filter((one) => !isSelfSigned(one));
}

/** Returns the validity period as Unix times: [fromMs, untilMs). */
export function validityOf({ validFrom, validTo }: X509Certificate): [fromMs: number, untilMs: number] {
  return [Date.parse(validFrom), Date.parse(validTo)];
}

export function isValidAt(certificate: X509Certificate, wallMs: number): boolean {
  const [fromMs, untilMs] = validityOf(certificate);
  return fromMs <= wallMs && wallMs < untilMs;
}

/** Returns the decoded value of an extension, or undefined if the certificate lacks it. */
export function extensionOf(certificate: X509Certificate, id: string): DerValue | undefined {
  const encodedId = oid(id);
  const found = extensionsOf(certificate).find((extension) => extension.id.equals(encodedId));
  return found && derValues(found.value)[0];
}

/** Returns whether a critical extension is not one of those that apply to a leaf certificate. */
export function hasUnknownCriticalExtension(certificate: X509Certificate): boolean {
  const { keyUsage, subjectAltName, basicConstraints, extendedKeyUsage } = ExtensionId;
  const known = [keyUsage, subjectAltName, basicConstraints, extendedKeyUsage].map(oid);
  return extensionsOf(certificate).some(({ id, isCritical }) => isCritical && !known.some((one) => one.equals(id)));
}

/** Returns the type of the key that signed the certificate, named as in KeyObject. */
export function signerKeyType({ raw }: X509Certificate): string | undefined {
  const [, algorithm] = derValues(derValues(raw)[0]!.content);
  const id = derValues(algorithm!.content)[0]!.content;
  const families = { rsa: '1.2.840.113549.1.1', ec: '1.2.840.10045.4', ed25519: '1.3.101.112' };
  return Object.entries(families).find(([, family]) => id.indexOf(oid(family).subarray(2)) === 0)?.[0];
}

/** Returns a bundle as text. Like Node.js, also accepts a list of bundles. */
export function textOf(bundle: string | Buffer | undefined): string {
  return [bundle ?? []]
    .flat()
    .map((part) => Buffer.from(part).toString('latin1'))
    .join('\n');
}

function parse(pem: string): X509Certificate | undefined {
  try {
    const certificate = new X509Certificate(pem);
    // OpenSSL decodes these parts lazily. Checking them here keeps the other functions from
    // throwing.
    void certificate.publicKey;
    for (const id of Object.values(ExtensionId)) extensionOf(certificate, id);
    return certificate;
  } catch {
    return undefined;
  }
}

function extensionsOf({ raw }: X509Certificate): { id: Buffer; isCritical: boolean; value: Buffer }[] {
  const [body] = derValues(derValues(raw)[0]!.content);
  const extensions = derValues(body!.content).find(({ tag }) => tag === 0xa3);
  if (extensions === undefined) return [];
  return derValues(derValues(extensions.content)[0]!.content).map(({ content }) => {
    // extnID, critical?, extnValue
    const fields = derValues(content);
    const isCritical = fields.length === 3 && fields[1]!.content[0] !== 0;
    return { id: der(DerTag.oid, fields[0]!.content), isCritical, value: fields.at(-1)!.content };
  });
}
