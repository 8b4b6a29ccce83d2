/**
 * Reads the serial numbers from a certificate revocation list (RFC 5280, 5). Like etcd, it ignores
 * the other fields.
 */
import type { X509Certificate } from 'node:crypto';
import { DerError, DerTag, type DerValue, derValues } from './der.ts';

const extensionsTag = 0xa0;

/**
 * Returns the serial numbers in a DER or PEM file, as uppercase hexadecimal without leading zeros.
 * Throws DerError.
 */
export function revokedSerials(file: Buffer): ReadonlySet<string> {
  const [list] = derValues(derOf(file));
  const body = list === undefined ? undefined : derValues(list.content)[0];
  if (body === undefined) throw new DerError('empty revocation list');
  // version?, signature, issuer, thisUpdate, nextUpdate?, revokedCertificates?, extensions?
  const [, issuer, entries] = derValues(body.content).filter(
    (value) => value.tag !== DerTag.integer && value.tag !== extensionsTag && !isTime(value),
  );
  // A corrupt list must not be mistaken for an empty one.
  if (issuer?.tag !== DerTag.sequence) throw new DerError('revocation list has no issuer');
  if (entries === undefined) return new Set();
  if (entries.tag !== DerTag.sequence) throw new DerError('unexpected field in revocation list');
  return new Set(derValues(entries.content).map((entry) => serialOf(derValues(entry.content)[0])));
}

/**
 * Returns the serial number of the first revoked certificate in the chain that starts at `leaf`.
 */
export function findRevoked(leaf: X509Certificate, serials: ReadonlySet<string>): string | undefined {
  for (let certificate: X509Certificate | undefined = leaf; certificate !== undefined; ) {
    const serial = certificate.serialNumber.replace(/^0+(?=.)/, '').toUpperCase();
    if (serials.has(serial)) return serial;
    certificate = certificate.issuerCertificate;
  }
  return undefined;
}

function derOf(file: Buffer): Buffer {
  const pem = /-----BEGIN X509 CRL-----([^-]+)-----END X509 CRL-----/.exec(file.toString('latin1'));
  return pem === null ? file : Buffer.from(pem[1]!, 'base64');
}

function isTime({ tag }: DerValue): boolean {
  return tag === DerTag.utcTime || tag === DerTag.generalizedTime;
}

function serialOf(value: DerValue | undefined): string {
  if (value?.tag !== DerTag.integer || value.content.length === 0)
    throw new DerError('revoked certificate has no serial number');
  return value.content
    .toString('hex')
    .replace(/^0+(?=.)/, '')
    .toUpperCase();
}
