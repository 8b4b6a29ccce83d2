/**
 * Warns when this member's certificates have expired or soon will. Peers and clients reject them,
 * and the member itself sees only closed connections.
 */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Clock, Meter, Problem, Problems, Timer } from '@quorate/base';

const hourMs = 3_600_000;
/** Interval for rereading the files, which may be renewed at any time. */
const pollIntervalMs = 60_000;
/** A shorter interval while there is a problem, so that an operator sees a fix take effect. */
const retryIntervalMs = 5_000;
/** Warn this long before expiry, or at 10% of the certificate's lifetime if that is shorter. */
const noticeMs = 7 * 24 * hourMs;

export interface CertificateDatesOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly problems: Problems;
}

/**
 * Checks the PEM files now, periodically, and when they expire. Returns a function that stops it.
 */
export function watchCertificateDates(paths: readonly string[], options: CertificateDatesOptions): () => void {
  const { clock, meter, problems } = options;
  const files = [...new Set(paths)].filter((path) => path !== '');
  let timer: Timer;
  const check = (): void => {
    const nowMs = clock.wallMs();
    let nextMs = pollIntervalMs;
    for (const file of files) {
      const certificate = certificateIn(file);
      const problem = certificate && problemOf(certificate, file, nowMs);
      problems.report(`certificate ${file}`, problem);
      if (certificate === undefined) continue;
      if (problem !== undefined) nextMs = Math.min(nextMs, retryIntervalMs);
      const endsMs = Date.parse(certificate.validTo);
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
  help: 'Expiration time of a member certificate, in seconds since the Unix epoch.',
};

/** Returns undefined if the file is unreadable or invalid, which the TLS listener reports. */
function certificateIn(path: string): X509Certificate | undefined {
  try {
    return new X509Certificate(readFileSync(path));
  } catch {
    return undefined;
  }
}

function problemOf({ validFrom, validTo }: X509Certificate, file: string, nowMs: number): Problem | undefined {
  const [fromMs, toMs] = [Date.parse(validFrom), Date.parse(validTo)];
  const facts = { file, validFrom, validTo };
  if (nowMs < fromMs) {
    const message = 'member certificate is not valid yet: check the system clock';
    return { level: 'error', message, facts };
  }
  if (nowMs > toMs) {
    const message = 'member certificate has expired: replace the file, no restart is needed';
    return { level: 'error', message, facts };
  }
  if (toMs - nowMs >= Math.min(noticeMs, (toMs - fromMs) / 10)) return undefined;
  const message = 'member certificate expires soon: replace the file, no restart is needed';
  return { level: 'warn', message, facts };
}
