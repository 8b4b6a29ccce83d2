/** The certificate of all servers and clients in a benchmark over TLS. */
import { silentLogger } from '@quorate/base';
import { selfSignedFiles } from '@quorate/rpc/tls';
import type { Certificate } from './load/h2-connection.ts';

/** For members on loopback and their clients; its files are kept in `directory`. */
export function makeCertificate(directory: string): Certificate {
  return selfSignedFiles({ directory, hosts: ['127.0.0.1'], years: 1, wallMs: Date.now(), logger: silentLogger });
}
