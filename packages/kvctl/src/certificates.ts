/**
 * Reads and validates the `--cacert`, `--cert` and `--key` files. An unusable client certificate is
 * rejected here, because later it would surface only as a connection failure.
 */
import { createSecureContext } from 'node:tls';
import { decodeText } from '@quorate/base';
import { hasCertificate } from '@quorate/rpc/client';
import { Exit, ExitError } from './exit.ts';
import type { Io } from './io.ts';
import { type ByteString, fromText, toText } from './text/bytes.ts';

/** Certificate file paths. An empty path means no file. */
export interface CertificateFiles {
  readonly ca: ByteString;
  readonly cert: ByteString;
  readonly key: ByteString;
}

/** Reads the PEM files, and checks that the certificate matches its key. Throws ExitError. */
export function readCertificates(
  files: CertificateFiles,
  readFile: Io['readFile'],
): Partial<Record<keyof CertificateFiles, Buffer>> {
  const { cert, key } = files;
  if ((cert === '') !== (key === '')) {
    throw new ExitError(Exit.badArgs, `KeyFile and CertFile must both be present[key: ${key}, cert: ${cert}]`);
  }
  const pem: Partial<Record<keyof CertificateFiles, Buffer>> = {};
  for (const name of ['ca', 'cert', 'key'] as const) {
    if (files[name] !== '') pem[name] = readPem(files[name], readFile);
  }
  if (cert !== '') checkPair(files, pem);
  return pem;
}

function readPem(path: ByteString, readFile: Io['readFile']): Buffer {
  try {
    return Buffer.from(decodeText(readFile(toText(path)), { fatal: false }));
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const reason = code === 'ENOENT' ? 'no such file or directory' : message;
    throw new ExitError(Exit.badArgs, `open ${path}: ${fromText(reason)}`);
  }
}

function checkPair(files: CertificateFiles, { cert, key }: { readonly cert?: Buffer; readonly key?: Buffer }): void {
  try {
    // An empty CA list keeps OpenSSL from loading the system CAs.
    createSecureContext({ ca: [], cert, key });
  } catch (error) {
    const { path, reason } = diagnosePair(files, { cert: String(cert), key: String(key), error: error as Error });
    throw new ExitError(Exit.badArgs, `${path}: tls: ${fromText(reason)}`);
  }
}

/** Determines why OpenSSL rejected a certificate and key, and which file is at fault. */
function diagnosePair(
  files: CertificateFiles,
  { cert, key, error }: { readonly cert: string; readonly key: string; readonly error: NodeJS.ErrnoException },
): { path: ByteString; reason: string } {
  if (!hasCertificate(cert)) return { path: files.cert, reason: 'failed to find any certificate' };
  if (!/BEGIN (?:\w+ )*PRIVATE KEY/.test(key)) return { path: files.key, reason: 'failed to find any private key' };
  if (/\bENCRYPTED\b/.test(key)) {
    return { path: files.key, reason: 'failed to parse private key: it is encrypted with a passphrase' };
  }
  const isMismatch = error.code === 'ERR_OSSL_X509_KEY_VALUES_MISMATCH';
  const reason = isMismatch ? 'private key does not match public key' : error.message;
  return { path: `${files.cert}, ${files.key}`, reason };
}
