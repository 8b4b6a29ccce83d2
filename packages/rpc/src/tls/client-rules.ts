/**
 * Checks a client or peer certificate beyond its signature: allowed names
 * (`--client-cert-allowed-hostname`, `--peer-cert-allowed-cn`), revocation and source address. The
 * rules follow etcd's listener (client/pkg/transport/listener_tls.go).
 */
import type { X509Certificate } from 'node:crypto';
import { lookup, lookupService } from 'node:dns/promises';
import { isIP } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { plainAddress } from '@quorate/base';
import { isEncrypted } from './is-encrypted.ts';
import { findRevoked } from './revocation.ts';
import type { TlsSettings } from './settings.ts';

/** Returns the common name of the peer's verified certificate, or undefined if there is none. */
export function commonNameOf(socket: unknown): string | undefined {
  if (!isEncrypted(socket) || !socket.authorized) return undefined;
  return lastCommonName(socket);
}

/** Explains the verification errors whose code does not suggest the cause. */
const verificationHints: Readonly<Record<string, string>> = {
  DEPTH_ZERO_SELF_SIGNED_CERT: ' (it is self-signed, or has the same subject as its CA)',
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: ' (its issuer is not in the CA file, or has expired)',
  INVALID_PURPOSE: ' (it needs the key usage digitalSignature and the extended key usage clientAuth)',
};

/** Returns why OpenSSL rejected the client's certificate, or undefined if it did not. */
export function verificationFailure(socket: TLSSocket): string | undefined {
  const code: unknown = socket.authorizationError;
  if (code === undefined || code === null) return undefined;
  return `client certificate rejected: ${String(code)}${verificationHints[String(code)] ?? ''}`;
}

/**
 * Returns the reason to reject the client's certificate, or undefined if it is accepted. A
 * certificate in `pinned` needs no chain, and its socket is marked as authorized.
 */
export async function clientRejection(
  socket: TLSSocket,
  settings: TlsSettings,
  { revoked, pinned }: { readonly revoked: ReadonlySet<string>; readonly pinned: readonly X509Certificate[] },
): Promise<string | undefined> {
  // Some versions of Node.js return the certificate's issuers only on the first call.
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined) return 'the client did not provide a certificate';
  socket.authorized ||= pinned.some(({ raw }) => raw.equals(certificate.raw));
  if (!socket.authorized) return verificationFailure(socket) ?? 'client certificate rejected';
  const { allowedCommonNames, allowedHostnames } = settings;
  const isAllowed =
    allowedCommonNames.length > 0
      ? allowedCommonNames.includes(lastCommonName(socket) ?? '')
      : allowedHostnames.length === 0 || allowedHostnames.some((name) => isFor(certificate, name));
  if (!isAllowed) return 'client certificate authentication failed';
  const serial = findRevoked(certificate, revoked);
  if (serial !== undefined) return `transport: certificate serial ${serial} revoked`;
  return settings.skipClientSanVerify ? undefined : addressRejection(certificate, plainAddress(socket.remoteAddress));
}

/**
 * If the certificate has subject alternative names, one of them must match the client's address.
 */
async function addressRejection(certificate: X509Certificate, address: string): Promise<string | undefined> {
  const { names, hasAddresses } = alternativeNames(certificate);
  if (names.length === 0 && !hasAddresses) return undefined;
  if (hasAddresses && isFor(certificate, address)) return undefined;
  const remedy = 'add that source address to the certificate, or start kvd with --peer-skip-client-san-verification';
  if (names.length === 0) return `x509: certificate is not valid for ${address}; ${remedy}`;
  if (await isAddressOf(names, address)) return undefined;
  return `tls: "${address}" does not match any of DNSNames [${names.map((name) => `"${name}"`).join(' ')}]; ${remedy}`;
}

async function isAddressOf(names: readonly string[], address: string): Promise<boolean> {
  const reversed = await lookupService(address, 0).then(
    ({ hostname }) => hostname.replace(/\.$/, ''),
    // Reverse lookup failed, so fall back to the forward lookups below.
    () => undefined,
  );
  if (reversed !== undefined && names.some((name) => matchesName(name, reversed))) return true;
  for (const name of names.filter((one) => !one.startsWith('*.'))) {
    const found = await lookup(name, { all: true }).catch(() => []);
    if (found.some((one) => one.address === address)) return true;
  }
  return false;
}

function matchesName(pattern: string, name: string): boolean {
  return pattern.startsWith('*.') ? name.endsWith(pattern.slice(1)) : name === pattern;
}

function alternativeNames({ subjectAltName }: X509Certificate): { names: string[]; hasAddresses: boolean } {
  const parts = subjectAltName?.split(', ') ?? [];
  return {
    names: parts.filter((part) => part.startsWith('DNS:')).map((part) => part.slice(4)),
    hasAddresses: parts.some((part) => part.startsWith('IP Address:')),
  };
}

function isFor(certificate: X509Certificate, host: string): boolean {
  if (isIP(host) !== 0) return certificate.checkIP(host) !== undefined;
  return certificate.checkHost(host, { subject: 'never' }) !== undefined;
}

/** Returns the common name. As in Go, the last one wins if there are several. */
function lastCommonName(socket: TLSSocket): string | undefined {
  const name: string | readonly string[] | undefined = socket.getPeerCertificate().subject?.CN;
  return typeof name === 'string' || name === undefined ? name : name.at(-1);
}
