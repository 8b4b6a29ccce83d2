/** Detects whether two ports trust a common CA. */
import type { X509Certificate } from 'node:crypto';
import { certificatesInFile, isIssuedBy } from './x509.ts';

/**
 * Returns whether two PEM files have a CA in common, or a CA in one was issued by a CA in the
 * other. Returns false if either is unreadable.
 */
export function haveCommonCa(a: string, b: string): boolean {
  const others = certificatesInFile(b);
  return certificatesInFile(a).some((one) =>
    others.some((other) => keyOf(one).equals(keyOf(other)) || isIssuedBy(one, other) || isIssuedBy(other, one)),
  );
}

/** Returns the public key, which stays the same when a CA certificate is renewed. */
function keyOf({ publicKey }: X509Certificate): Buffer {
  return publicKey.export({ type: 'spki', format: 'der' });
}
