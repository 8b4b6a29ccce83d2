/** Generates a self-signed certificate for `--auto-tls` and stores it in the data directory. */
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from '@quorate/base';
import { writeCertificate } from './certificate.ts';
import { TlsError } from './settings.ts';

export interface SelfSignedOptions {
  readonly directory: string;
  /** Hostnames and IP addresses to include in the certificate. */
  readonly hosts: readonly string[];
  /** Validity in years (`--self-signed-cert-validity`). */
  readonly years: number;
  /** The current Unix time in milliseconds. */
  readonly wallMs: number;
  readonly logger: Logger;
}

const yearMs = 365 * 24 * 3_600_000;
const organization = 'quorate';

/**
 * Returns the certificate and key paths, generating the files if they are missing or invalid.
 * Throws TlsError.
 */
export function selfSignedFiles(options: SelfSignedOptions): { certFile: string; keyFile: string } {
  const { directory, years, wallMs, logger } = options;
  if (years === 0) throw new TlsError('selfSignedCertValidity is invalid,it should be greater than 0');
  const files = { certFile: join(directory, 'cert.pem'), keyFile: join(directory, 'key.pem') };
  if (isValid(files, wallMs)) return files;
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const notAfter = new Date(wallMs + years * yearMs);
  const certificate = writeCertificate({
    subject: { organization },
    issuer: { name: { organization }, key: privateKey },
    publicKey,
    notBefore: new Date(wallMs),
    notAfter,
    hosts: [...new Set(options.hosts)],
  });
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  writeFileSync(files.keyFile, privateKey.export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600 });
  writeFileSync(files.certFile, certificate);
  logger.warn('generated a self-signed certificate, which clients cannot verify', {
    path: files.certFile,
    notAfter: notAfter.toISOString(),
  });
  return files;
}

/**
 * Returns whether the files exist and have not expired. etcd keeps using an expired certificate,
 * which clients then reject.
 */
function isValid({ certFile, keyFile }: { certFile: string; keyFile: string }, wallMs: number): boolean {
  if (!existsSync(certFile) || !existsSync(keyFile)) return false;
  try {
    return Date.parse(new X509Certificate(readFileSync(certFile)).validTo) > wallMs;
  } catch {
    // The file was partially written before a crash.
    return false;
  }
}
