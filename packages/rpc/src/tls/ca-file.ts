/**
 * Detects a CA file without certificates, such as a failed download leaves. OpenSSL accepts it, and
 * then trusts no certificate.
 */

import type { Logger } from '@quorate/base';
import { readTlsFile } from './read-tls-file.ts';
import { TlsError, type TlsSettings } from './settings.ts';
import { hasCertificate } from './x509.ts';

/** Throws TlsError if `ca`, the new content of the CA file, must not replace the CAs in use. */
export function checkReloadedCas({ trustedCaFile }: TlsSettings, ca: Buffer | undefined): void {
  if (ca !== undefined && !hasCertificate(ca)) throw new TlsError(`${trustedCaFile} contains no PEM certificate`);
}

/** As in etcd, such a file does not prevent startup, because it may be filled later. */
export function warnOfMissingCas({ trustedCaFile: file }: TlsSettings, logger: Pick<Logger, 'warn'>): void {
  if (file === '') return;
  try {
    if (hasCertificate(readTlsFile(file))) return;
  } catch {
    // The port that uses an unreadable file reports it.
    return;
  }
  logger.warn('the CA file contains no PEM certificate, so no certificate can be verified', { file });
}
