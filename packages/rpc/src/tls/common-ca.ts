/** Detects whether two ports trust a common CA. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';

/** Returns whether two PEM files have a CA in common. Returns false if either is unreadable. */
export function haveCommonCa(a: string, b: string): boolean {
  if (a === '' || b === '') return false;
  const others = caCertificatesIn(b);
  return [...caCertificatesIn(a)].some((authority) => others.has(authority));
}

/** Returns the public keys of the CAs, which stay the same when a CA certificate is renewed. */
function caCertificatesIn(path: string): Set<string> {
  try {
    const certificates =
      readFileSync(path, 'latin1').match(/-----BEGIN CERTIFICATE-----[^-]*-----END[^-]*-----/g) ?? [];
    return new Set(
      certificates.map((pem) =>
        new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' }).toString('hex'),
      ),
    );
  } catch {
    // The port that uses the file reports the error.
    return new Set();
  }
}
