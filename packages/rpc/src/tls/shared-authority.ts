/** Finds out whether two ports accept the same certificates. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';

/** Whether both PEM files hold the same authority. False for files that cannot be read. */
export function shareAuthority(a: string, b: string): boolean {
  if (a === '' || b === '') return false;
  const others = authoritiesIn(b);
  return [...authoritiesIn(a)].some((authority) => others.has(authority));
}

/** The keys, since an authority keeps its own when its certificate is renewed. */
function authoritiesIn(path: string): Set<string> {
  try {
    const certificates =
      readFileSync(path, 'latin1').match(/-----BEGIN CERTIFICATE-----[^-]*-----END[^-]*-----/g) ?? [];
    return new Set(
      certificates.map((pem) =>
        new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' }).toString('hex'),
      ),
    );
  } catch {
    // Whoever serves with the file reports what is wrong with it.
    return new Set();
  }
}
