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
import { oid, sequence } from './der.ts';
import {
  certificatesIn,
  ExtensionId,
  extensionOf,
  hasUnknownCriticalExtension,
  isIssuedBy,
  isSelfSigned,
  replaceCertificates,
  textOf,
  toPem,
  UsageId,
} from './x509.ts';

/** The PEM contents of a CA file, a certificate and its key. */
export interface PemFiles {
  readonly ca?: string | Buffer | undefined;
  readonly cert?: string | Buffer | undefined;
  readonly key?: string | Buffer | undefined;
}

/** What a server trusts during a period in which none of its anchors expires or becomes valid. */
export interface ServerTrust {
  /** Replacements for the secure context options. */
  readonly options: Pick<SecureContextOptions, 'ca' | 'cert'>;
  /**
   * Client certificates that are themselves in the CA file. Trust settings have no effect on these,
   * so the server compares them with the certificate that a client presents.
   */
  readonly pinned: readonly X509Certificate[];
  /** The period, as Unix times: [fromMs, untilMs). */
  readonly fromMs: number;
  readonly untilMs: number;
}

/**
 * The last CA file that a client could use as it is. Clients create a context per endpoint, and
 * checking a bundle of public roots takes tens of milliseconds.
 */
let lastRootsOnly: string | undefined;

/**
 * Returns the secure context options that a client needs in addition to `files`, or undefined if
 * it needs none.
 */
export function clientTrust({ ca, cert }: PemFiles): SecureContextOptions | undefined {
  const text = textOf(ca);
  if (ca === undefined || text === lastRootsOnly) return undefined;
  const certificates = certificatesIn(ca);
  if (certificates.every(isSelfSigned)) {
    lastRootsOnly = text;
    return undefined;
  }
  return {
    allowPartialTrustChain: true,
    ca: replaceCertificates(ca, (one) => (signsWithoutBeingCa(one) && !isSelfSigned(one) ? '' : undefined)),
    ...withChain(cert, certificates, Date.now()),
  };
}

/**
 * OpenSSL checks neither the validity period nor the extended key usage of a certificate with trust
 * settings, so only certificates that pass both checks at `wallMs` get them.
 */
export function serverTrust({ ca, cert }: PemFiles, wallMs: number): ServerTrust {
  const certificates = certificatesIn(ca);
  const issued = certificates.filter((one) => !isSelfSigned(one));
  const changes = issued.flatMap(validityOf);
  const period = {
    fromMs: Math.max(...changes.filter((ms) => ms <= wallMs)),
    untilMs: Math.min(...changes.filter((ms) => ms > wallMs)),
  };
  if (ca === undefined || issued.length === 0) return { options: {}, pinned: [], ...period };
  const anchors = issued.filter((one) => isValidAt(one, wallMs) && allowsClientAuth(one));
  const cas = new Set(anchors.filter((one) => one.ca).map((one) => one.fingerprint256));
  return {
    options: {
      ca: replaceCertificates(ca, (one) => (cas.has(one.fingerprint256) ? trustedForClientAuth(one) : undefined)),
      ...withChain(cert, certificates, wallMs),
    },
    pinned: anchors.filter((one) => !one.ca && !hasUnknownCriticalExtension(one)),
    ...period,
  };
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
  const chain = certificatesIn(cert);
  if (chain.length !== 1) return {};
  // A renewed CA can be in the file before it becomes valid.
  const validFirst = [...cas].sort(
    (a, b) => Number(isValidAt(b, wallMs)) - Number(isValidAt(a, wallMs)) || validityOf(b)[1] - validityOf(a)[1],
  );
  for (let last = chain[0]!; !isSelfSigned(last); last = chain.at(-1)!) {
    const issuer = validFirst.find((one) => !chain.includes(one) && isIssuedBy(last, one));
    if (issuer === undefined) break;
    chain.push(issuer);
  }
  // The other side can use a root only if it already has it.
  const issuers = chain.slice(1).filter((one) => !isSelfSigned(one));
  return issuers.length === 0 ? {} : { cert: [chain[0], ...issuers].join('') };
}

/** Returns the validity period as Unix times: [fromMs, untilMs). */
function validityOf({ validFrom, validTo }: X509Certificate): [fromMs: number, untilMs: number] {
  return [Date.parse(validFrom), Date.parse(validTo)];
}

function isValidAt(certificate: X509Certificate, wallMs: number): boolean {
  const [fromMs, untilMs] = validityOf(certificate);
  return fromMs <= wallMs && wallMs < untilMs;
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
