/** Creates the certificate that all servers and clients share in TLS benchmarks. */
import { readFileSync } from 'node:fs';
import { silentLogger } from '@quorate/base';
import { selfSignedFiles } from '@quorate/rpc/tls';

/** Paths of a private key and its self-signed certificate, which also serves as the CA. */
export interface Certificate {
  readonly certFile: string;
  readonly keyFile: string;
}

/** Returns a self-signed certificate for loopback. Its files are stored in `directory`. */
export function makeCertificate(directory: string): Certificate {
  return selfSignedFiles({ directory, hosts: ['127.0.0.1'], years: 1, wallMs: Date.now(), logger: silentLogger });
}

/** Returns the TLS options of a client that both presents and trusts the certificate. */
export function tlsOptionsOf({ certFile, keyFile }: Certificate): { ca: Buffer; cert: Buffer; key: Buffer } {
  const cert = readFileSync(certFile);
  return { ca: cert, cert, key: readFileSync(keyFile) };
}
