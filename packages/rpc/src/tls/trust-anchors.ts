/**
 * Makes every certificate in a CA file a trust anchor, as in Go. By default, OpenSSL accepts only
 * chains that end in a self-signed certificate. OpenSSL still verifies all chains.
 *
 * Clients use OpenSSL's partial-chain flag. `tls.Server` does not pass that flag on, so servers
 * attach trust settings to the CA certificates instead. A file with only self-signed certificates
 * needs neither, and is used as it is.
 */
import type { X509Certificate } from 'node:crypto';
import type { SecureContextOptions } from 'node:tls';
import { nodeClock } from '@quorate/base/node';
import { oid, sequence } from './der.ts';
import {
  certificatesIn,
  ExtensionId,
  extensionOf,
  hasUnknownCriticalExtension,
  intermediatesOf,
  isSelfSigned,
  isValidAt,
  replaceCertificates,
  textOf,
  toPem,
  UsageId,
  validityOf,
} from './x509.ts';

/** The PEM contents of a CA file, a certificate and its key. */
export interface PemFiles {
  readonly ca?: string | Buffer | undefined;
  readonly cert?: string | Buffer | undefined;
  readonly key?: string | Buffer | undefined;
}

/** What a server trusts at one time. */
export interface ServerTrust {
  /** Replacements for the secure context options. */
  readonly options: Pick<SecureContextOptions, 'ca' | 'cert'>;
  /**
   * Client certificates that are themselves in the CA file. Trust settings have no effect on these,
   * so the server compares them with the certificate that a client presents.
   */
  readonly pinned: readonly X509Certificate[];
}

/**
 * The last CA file that could be used as it is. Clients create a context per endpoint, and checking
 * a bundle of public roots takes tens of milliseconds.
 */
let lastRootsOnly: string | undefined;

/**
 * Calls `build` now, and returns a getter for its result. The getter calls `build` again whenever a
 * certificate in `ca` other than a root has expired or become valid.
 */
export function perTrustPeriod<T>({ ca }: PemFiles, build: (wallMs: number) => T): () => T {
  const changes = (certificatesUnlessRootsOnly(ca) ?? []).filter((one) => !isSelfSigned(one)).flatMap(validityOf);
  const periodAt = (wallMs: number): number => changes.filter((ms) => ms <= wallMs).length;
  // OpenSSL uses the system clock, so neither a member's clock nor a fake Date may decide this.
  let builtMs = nodeClock.wallMs();
  let value = build(builtMs);
  return () => {
    const wallMs = nodeClock.wallMs();
    if (periodAt(wallMs) !== periodAt(builtMs)) [value, builtMs] = [build(wallMs), wallMs];
    return value;
  };
}

/**
 * Returns the secure context options that a client needs in addition to `files` at `wallMs`, or
 * undefined if it needs none.
 */
export function clientTrust(
  { ca, cert }: PemFiles,
  wallMs: number = nodeClock.wallMs(),
): (SecureContextOptions & { readonly ca: Buffer }) | undefined {
  const certificates = certificatesUnlessRootsOnly(ca);
  if (ca === undefined || certificates === undefined) return undefined;
  const isOmitted = (one: X509Certificate): boolean =>
    (signsWithoutBeingCa(one) && !isSelfSigned(one)) || hidesValidChains(one, certificates, wallMs);
  return {
    allowPartialTrustChain: true,
    ca: replaceCertificates(ca, (one) => (isOmitted(one) ? '' : undefined)),
    ...withChain(cert, certificates, wallMs),
  };
}

/**
 * OpenSSL checks neither the validity period nor the extended key usage of a certificate with trust
 * settings, so only certificates that pass both checks at `wallMs` get them.
 */
export function serverTrust({ ca, cert }: PemFiles, wallMs: number): ServerTrust {
  const certificates = certificatesUnlessRootsOnly(ca);
  if (ca === undefined || certificates === undefined) return { options: {}, pinned: [] };
  const anchors = certificates.filter((one) => !isSelfSigned(one) && isValidAt(one, wallMs) && allowsClientAuth(one));
  const cas = new Set(anchors.filter((one) => one.ca).map((one) => one.fingerprint256));
  const replace = (one: X509Certificate): string | undefined => {
    if (hidesValidChains(one, certificates, wallMs)) return '';
    return cas.has(one.fingerprint256) ? trustedForClientAuth(one) : undefined;
  };
  return {
    options: { ca: replaceCertificates(ca, replace), ...withChain(cert, certificates, wallMs) },
    pinned: anchors.filter((one) => !one.ca && !hasUnknownCriticalExtension(one)),
  };
}

/** Returns undefined if there is no CA file, or it has only self-signed certificates. */
function certificatesUnlessRootsOnly(ca: PemFiles['ca']): X509Certificate[] | undefined {
  const text = textOf(ca);
  if (ca === undefined || text === lastRootsOnly) return undefined;
  const certificates = certificatesIn(ca);
  if (!certificates.every(isSelfSigned)) return certificates;
  lastRootsOnly = text;
  return undefined;
}

/**
 * Returns whether an intermediate CA must be omitted because it is not valid at `wallMs`. OpenSSL
 * would prefer it to a valid version that the other side presents, and then reject the chain. If
 * nothing in the file is valid, no chain can be either, and keeping it yields the clearer error.
 */
function hidesValidChains(certificate: X509Certificate, all: readonly X509Certificate[], wallMs: number): boolean {
  if (!certificate.ca || isValidAt(certificate, wallMs) || isSelfSigned(certificate)) return false;
  return all.some((one) => isValidAt(one, wallMs));
}

/**
 * Returns whether a certificate may sign others but lacks basic constraints. OpenSSL accepts such
 * a certificate at the end of a chain, and Go does not.
 */
function signsWithoutBeingCa(certificate: X509Certificate): boolean {
  if (extensionOf(certificate, ExtensionId.basicConstraints) !== undefined) return false;
  const bitsOf = (id: string): number => extensionOf(certificate, id)?.content[1] ?? 0;
  const [keyCertSign, netscapeCa] = [0x04, 0x07];
  return (bitsOf(ExtensionId.keyUsage) & keyCertSign) !== 0 || (bitsOf(ExtensionId.netscapeType) & netscapeCa) !== 0;
}

/**
 * Appends a lone certificate's issuers from the CA file. OpenSSL would do that itself, but stops at
 * the first trust anchor, and the other side may trust only the root.
 */
function withChain(
  cert: PemFiles['cert'],
  cas: readonly X509Certificate[],
  wallMs: number,
): Pick<SecureContextOptions, 'cert'> {
  const [leaf, ...sent] = certificatesIn(cert);
  if (leaf === undefined || sent.length > 0) return {};
  const issuers = intermediatesOf(leaf, cas, wallMs);
  return issuers.length === 0 ? {} : { cert: [leaf, ...issuers].join('') };
}

function allowsClientAuth(certificate: X509Certificate): boolean {
  if (extensionOf(certificate, ExtensionId.extendedKeyUsage) === undefined) return true;
  // Despite its name, `keyUsage` lists the extended key usages.
  return certificate.keyUsage?.some((id) => id === UsageId.client || id === UsageId.any) === true;
}

/** Returns what `openssl x509 -addtrust clientAuth` prints. */
function trustedForClientAuth({ raw }: X509Certificate): string {
  return toPem('TRUSTED CERTIFICATE', Buffer.concat([raw, sequence(sequence(oid(UsageId.client)))])).trimEnd();
}
