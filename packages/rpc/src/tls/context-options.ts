/** Builds secure context options from certificate files, for both servers and clients. */
import type { SecureContextOptions } from 'node:tls';
import { openSslCiphers } from './cipher-suites.ts';
import type { TlsSettings } from './settings.ts';
import type { PemFiles } from './trust-anchors.ts';

/**
 * `contents` holds the certificate, key and CA files, with undefined for any that is not
 * configured.
 */
export function contextOptionsOf(
  settings: TlsSettings,
  contents: readonly (Buffer | undefined)[],
): SecureContextOptions & PemFiles {
  const [cert, key, ca] = contents;
  const ciphers = openSslCiphers(settings.cipherSuites);
  return {
    ...(cert === undefined ? {} : { cert }),
    ...(key === undefined ? {} : { key }),
    ...(ca === undefined ? {} : { ca }),
    ...(ciphers === undefined ? {} : { ciphers }),
    minVersion: settings.minVersion,
    maxVersion: settings.maxVersion,
  };
}
