/**
 * Generates certificates and revocation lists (RFC 5280) for `--auto-tls` and tests, because
 * Node.js cannot. Signs with ECDSA or RSA, and SHA-256.
 */
import { createHash, type KeyObject, randomBytes, sign } from 'node:crypto';
import { isIPv4, isIPv6 } from 'node:net';
import { bitString, DerTag, der, integer, oid, sequence, time } from './der.ts';
import { ExtensionId, toPem, UsageId } from './x509.ts';

/** Name of the subject or issuer of a certificate. */
export interface DistinguishedName {
  readonly commonName?: string;
  readonly organization?: string;
}

export interface CertificateRequest {
  readonly subject: DistinguishedName;
  readonly publicKey: KeyObject;
  readonly issuer: { readonly name: DistinguishedName; readonly key: KeyObject };
  readonly notBefore: Date;
  readonly notAfter: Date;
  /** Subject alternative names: hostnames, `*.` wildcards and IP addresses. */
  readonly hosts?: readonly string[];
  /** Extended key usages. Defaults to both. */
  readonly usages?: readonly ('server' | 'client')[];
  /** Whether this is a CA certificate. */
  readonly isCa?: boolean;
  /** DER values by OID that add or replace extensions. Undefined omits an extension. */
  readonly extensions?: Readonly<Record<string, Buffer | undefined>>;
}

const ecdsaWithSha256 = sequence(oid('1.2.840.10045.4.3.2'));
const rsaWithSha256 = sequence(oid('1.2.840.113549.1.1.11'), Buffer.from([0x05, 0x00]));
/** Extensions other than these are marked critical. */
const nonCriticalIds: readonly string[] = [
  ExtensionId.subjectKeyId,
  ExtensionId.authorityKeyId,
  ExtensionId.extendedKeyUsage,
  ExtensionId.subjectAltName,
  ExtensionId.netscapeType,
];
/**
 * Bits of the key usage extension, from the left: digitalSignature 0, keyEncipherment 2,
 * keyCertSign 5, cRLSign 6.
 */
const keyUsage = { authority: Buffer.from([0x01, 0x06]), leaf: Buffer.from([0x05, 0xa0]) } as const;

/** Returns a signed certificate in PEM format. */
export function writeCertificate(request: CertificateRequest): string {
  const body = sequence(
    der(0xa0, integer(Buffer.from([2]))),
    integer(serialNumber()),
    algorithmOf(request.issuer.key),
    nameOf(request.issuer.name),
    sequence(time(request.notBefore), time(request.notAfter)),
    nameOf(request.subject),
    spkiOf(request.publicKey),
    der(0xa3, sequence(...extensionsOf(request))),
  );
  return toPem('CERTIFICATE', signed(body, request.issuer.key));
}

export interface RevocationListRequest {
  readonly issuer: { readonly name: DistinguishedName; readonly key: KeyObject };
  /** Serial numbers in hexadecimal, as in X509Certificate. */
  readonly serials: readonly string[];
  readonly thisUpdate: Date;
}

/** Returns a signed certificate revocation list in DER or PEM format. */
export function writeRevocationList(request: RevocationListRequest, format: 'der' | 'pem'): Buffer {
  const { issuer, serials, thisUpdate } = request;
  const entries = serials.map((serial) => sequence(integer(Buffer.from(serial, 'hex')), time(thisUpdate)));
  const body = sequence(
    integer(Buffer.from([1])),
    algorithmOf(issuer.key),
    nameOf(issuer.name),
    time(thisUpdate),
    ...(entries.length === 0 ? [] : [sequence(...entries)]),
  );
  const list = signed(body, issuer.key);
  return format === 'der' ? list : Buffer.from(toPem('X509 CRL', list));
}

/** Signs `body` and returns it with its signature. */
function signed(body: Buffer, key: KeyObject): Buffer {
  return sequence(body, algorithmOf(key), bitString(sign('sha256', body, key)));
}

function algorithmOf({ asymmetricKeyType }: KeyObject): Buffer {
  return asymmetricKeyType === 'rsa' ? rsaWithSha256 : ecdsaWithSha256;
}

function nameOf({ organization, commonName }: DistinguishedName): Buffer {
  const parts = [
    ['2.5.4.10', organization],
    ['2.5.4.3', commonName],
  ] as const;
  return sequence(
    ...parts
      .filter(([, text]) => text !== undefined)
      .map(([id, text]) => der(DerTag.set, sequence(oid(id), der(DerTag.utf8String, Buffer.from(text!, 'utf8'))))),
  );
}

/** Returns a random, positive 127-bit serial number. */
function serialNumber(): Buffer {
  const bytes = randomBytes(16);
  bytes[0] = (bytes[0]! & 0x7f) | 0x40;
  return bytes;
}

function spkiOf(key: KeyObject): Buffer {
  return key.export({ type: 'spki', format: 'der' });
}

/** Returns the SHA-1 key identifier (RFC 5280, 4.2.1.2). */
export function keyId(key: KeyObject): Buffer {
  return createHash('sha1').update(spkiOf(key)).digest();
}

function extensionsOf({ publicKey, hosts = [], usages, isCa = false, extensions }: CertificateRequest): Buffer[] {
  const yes = der(DerTag.boolean, Buffer.from([0xff]));
  const usageIds = (usages ?? (['server', 'client'] as const)).map((usage) => oid(UsageId[usage]));
  const values = {
    [ExtensionId.basicConstraints]: isCa ? sequence(yes) : sequence(),
    [ExtensionId.keyUsage]: der(DerTag.bitString, isCa ? keyUsage.authority : keyUsage.leaf),
    [ExtensionId.subjectKeyId]: der(DerTag.octetString, keyId(publicKey)),
    [ExtensionId.extendedKeyUsage]: isCa ? undefined : sequence(...usageIds),
    [ExtensionId.subjectAltName]: hosts.length === 0 ? undefined : sequence(...hosts.map(generalName)),
    ...extensions,
  };
  return Object.entries(values).flatMap(([id, value]) => {
    const critical = nonCriticalIds.includes(id) ? [] : [yes];
    return value === undefined ? [] : [sequence(oid(id), ...critical, der(DerTag.octetString, value))];
  });
}

function generalName(host: string): Buffer {
  if (isIPv4(host)) return der(0x87, Buffer.from(host.split('.').map(Number)));
  if (isIPv6(host)) return der(0x87, ipv6Bytes(host));
  return der(0x82, Buffer.from(host, 'latin1'));
}

function ipv6Bytes(address: string): Buffer {
  const dotted = /^(.*:)(\d+)\.(\d+)\.(\d+)\.(\d+)$/.exec(address);
  const [, front = address, ...last] = dotted ?? [];
  const [a = 0, b = 0, c = 0, d = 0] = last.map(Number);
  const text = dotted === null ? address : `${front}${(256 * a + b).toString(16)}:${(256 * c + d).toString(16)}`;
  const [left = [], right = []] = text.split('::').map((half) => half.split(':').filter((group) => group !== ''));
  const groups = [...left, ...Array<string>(8 - left.length - right.length).fill('0'), ...right];
  return Buffer.from(groups.flatMap((group) => [Number.parseInt(group, 16) >> 8, Number.parseInt(group, 16) & 0xff]));
}
