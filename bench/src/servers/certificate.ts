/** Creates the certificate that all servers and clients share in TLS benchmarks. */
import { silentLogger } from '@quorate/base';
import { selfSignedFiles } from '@quorate/rpc/tls';
import type { Certificate } from '../generator/h2-connection.ts';

/** Returns a self-signed certificate for loopback. Its files are stored in `directory`. */
export function makeCertificate(directory: string): Certificate {
  return selfSignedFiles({ directory, hosts: ['127.0.0.1'], years: 1, wallMs: Date.now(), logger: silentLogger });
}
