/**
 * Generates CAs, certificates (valid or expired, for any host or name) and revocation lists for
 * tests.
 */
import { generateKeyPairSync, type KeyObject, X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type CertificateRequest, writeCertificate, writeRevocationList } from '@quorate/rpc/tls';

/** File paths to pass to the TLS flags. */
export interface CertificatePaths {
  readonly cert: string;
  readonly key: string;
}

const dayMs = 86_400_000;

/** A CA that writes its certificates to a temporary directory, which close() removes. */
export class TestCa {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'tls-test-'));
  /** Path of the CA certificate. */
  readonly cert: string = join(this.directory, 'ca.pem');
  readonly #name = { commonName: 'test authority' };
  readonly #key: KeyObject;

  constructor() {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    this.#key = privateKey;
    writeFileSync(this.cert, writeCertificate({ ...this.#request(publicKey), subject: this.#name, isCa: true }));
  }

  /**
   * Issues a certificate for `commonName` in `<directory>/<file>`. By default it is valid for
   * loopback.
   */
  issue(commonName: string, options: Partial<CertificateRequest> & { readonly file?: string } = {}): CertificatePaths {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const directory = join(this.directory, options.file ?? commonName);
    mkdirSync(directory, { recursive: true });
    const paths = { cert: join(directory, 'cert.pem'), key: join(directory, 'key.pem') };
    writeFileSync(paths.key, privateKey.export({ type: 'pkcs8', format: 'pem' }));
    const hosts = ['localhost', '127.0.0.1'];
    const request = { ...this.#request(publicKey), subject: { commonName }, hosts, ...options };
    writeFileSync(paths.cert, writeCertificate(request));
    return paths;
  }

  /** Writes a revocation list for the given certificates. */
  revoke(file: string, certificates: readonly Buffer[], format: 'der' | 'pem' = 'pem'): string {
    const serials = certificates.map((certificate) => new X509Certificate(certificate).serialNumber);
    const path = join(this.directory, file);
    const thisUpdate = new Date();
    writeFileSync(
      path,
      writeRevocationList({ issuer: { name: this.#name, key: this.#key }, serials, thisUpdate }, format),
    );
    return path;
  }

  close(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  #request(publicKey: KeyObject): Omit<CertificateRequest, 'subject'> {
    return {
      publicKey,
      issuer: { name: this.#name, key: this.#key },
      notBefore: new Date(Date.now() - dayMs),
      notAfter: new Date(Date.now() + dayMs),
    };
  }
}
