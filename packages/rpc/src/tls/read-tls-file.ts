/** Reads a certificate, key or revocation list for OpenSSL. */
import { readFileSync } from 'node:fs';
import { decodeText, markedEncoding } from '@quorate/base';

/** Converts a file with a byte order mark to plain UTF-8. Other files may be DER, and stay as they are. */
export function readTlsFile(path: string): Buffer {
  const bytes = readFileSync(path);
  return markedEncoding(bytes) === undefined ? bytes : Buffer.from(decodeText(bytes, { fatal: false }));
}
