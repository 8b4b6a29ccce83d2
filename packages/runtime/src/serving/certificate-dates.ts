/**
 * Warns when this member's certificates have expired or soon will. Peers and clients reject them,
 * and the member itself sees only closed connections.
 */
import { createPrivateKey, type X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Clock, Meter, Problem, Problems, Timer } from '@quorate/base';
import { decodeText } from '@quorate/base';
import { certificatesInFile, intermediatesOf, validityOf } from '@quorate/rpc/tls';

const hourMs = 3_600_000;
/** Interval for rereading the files, which may be renewed at any time. */
const pollIntervalMs = 60_000;
/** A shorter interval while there is a problem, so that an operator sees a fix take effect. */
const retryIntervalMs = 5_000;
/** Warn this long before expiry, or at 10% of the certificate's lifetime if that is shorter. */
const noticeMs = 7 * 24 * hourMs;
const renewalAdvice = 'replace its files, and restart only if the key is a systemd credential';

export interface KeyPairFiles {
  readonly certFile: string;
  readonly keyFile: string;
}

export interface CertificateDatesOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly problems: Problems;
}

/**
 * Checks the PEM files now, periodically, and when they expire. Returns a function that stops it.
 */
export function watchCertificateDates(keyPairs: readonly KeyPairFiles[], options: CertificateDatesOptions): () => void {
  const { clock, meter, problems } = options;
  const keyFiles = new Map(keyPairs.map(({ certFile, keyFile }) => [certFile, keyFile]));
  keyFiles.delete('');
  const inUse = new Map<string, readonly X509Certificate[]>();
  let timer: Timer;
  const check = (): void => {
    const nowMs = clock.wallMs();
    let nextMs = pollIntervalMs;
    for (const [file, keyFile] of keyFiles) {
      const certificates = certificatesInFile(file);
      // TLS keeps the previous certificate until the new one has its key, so that one still expires.
      if (matchesKey(certificates[0], keyFile)) inUse.set(file, certificates);
      const chain = chainOf(inUse.get(file) ?? certificates, nowMs);
      const found = chain.flatMap((certificate) => problemOf(certificate, file, nowMs) ?? []);
      const problem = found.find(({ level }) => level === 'error') ?? found[0];
      problems.report(`certificate ${file}`, problem);
      if (chain[0] === undefined) continue;
      if (problem !== undefined) nextMs = Math.min(nextMs, retryIntervalMs);
      const [, endsMs] = validityOf(chain[0]);
      meter.gauge({ ...expirationMetric, labels: { file } }).set(endsMs / 1_000);
      if (endsMs >= nowMs) nextMs = Math.min(nextMs, endsMs - nowMs + 1);
    }
    timer = clock.after(nextMs, check);
  };
  check();
  return () => timer.cancel();
}

const expirationMetric = {
  name: 'quorate_certificate_expiration_timestamp_seconds',
  help: 'Earliest expiration time in a member certificate chain, in seconds since the Unix epoch.',
};

function matchesKey(leaf: X509Certificate | undefined, keyFile: string): boolean {
  try {
    return leaf?.checkPrivateKey(createPrivateKey(decodeText(readFileSync(keyFile), { fatal: false }))) === true;
  } catch {
    // The TLS listener reports an unreadable or invalid key.
    return false;
  }
}

/** Returns the first certificate and the intermediate CAs that it depends on, ordered by expiration. */
function chainOf([leaf, ...others]: readonly X509Certificate[], nowMs: number): X509Certificate[] {
  if (leaf === undefined) return [];
  return [leaf, ...intermediatesOf(leaf, others, nowMs)].sort((a, b) => validityOf(a)[1] - validityOf(b)[1]);
}

function problemOf(certificate: X509Certificate, file: string, nowMs: number): Problem | undefined {
  const { subject, validFrom, validTo } = certificate;
  const [fromMs, toMs] = validityOf(certificate);
  // Node.js returns undefined for an empty subject, and one line per attribute otherwise.
  const facts = { file, subject: subject?.replaceAll('\n', ', ') ?? '', validFrom, validTo };
  if (nowMs < fromMs) {
    const message = 'member certificate is not valid yet: check the system clock';
    return { level: 'error', message, facts };
  }
  if (nowMs > toMs) {
    const message = `member certificate has expired: ${renewalAdvice}`;
    return { level: 'error', message, facts };
  }
  if (toMs - nowMs >= Math.min(noticeMs, (toMs - fromMs) / 10)) return undefined;
  const message = `member certificate expires soon: ${renewalAdvice}`;
  return { level: 'warn', message, facts };
}
