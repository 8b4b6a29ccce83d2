/**
 * The TLS settings of each port, with the certificates that `--auto-tls` and `--peer-auto-tls`
 * generate.
 */
import { join } from 'node:path';
import type { Clock, Logger } from '@quorate/base';
import { type SelfSignedOptions, selfSignedFiles, type TlsSettings } from '@quorate/rpc/tls';
import { isSecure } from '@quorate/runtime/serving';
import type { DaemonConfig } from './config.ts';
import type { PortTls } from './tls-config.ts';

/**
 * Returns the TLS settings for client and metrics ports, and warns about plain URLs beside them.
 * Throws TlsError.
 */
export function clientPortTls(
  config: DaemonConfig,
  dataDir: string,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): TlsSettings {
  const { clientTls: tls, listenClientHttpUrls = [], selfSignedYears } = config;
  const listenClientUrls = [...config.listenClientUrls, ...listenClientHttpUrls];
  for (const url of listenClientUrls) {
    const { scheme, text } = url;
    if (isSecure(url)) continue;
    if (tls.certFile !== '')
      logger.warn('serving clients without encryption: the scheme of the URL does not use TLS', { url: text, scheme });
    if (tls.clientCertAuth)
      logger.warn('accepting clients without a certificate: the scheme of the URL does not use TLS', {
        url: text,
        scheme,
      });
  }
  return withCertificate(tls, join(dataDir, 'fixtures', 'client'), {
    hosts: listenClientUrls.filter(isSecure).map(({ host, path }) => (path === undefined ? host : 'localhost')),
    years: selfSignedYears,
    wallMs: clock.wallMs(),
    logger,
  });
}

/**
 * Returns the TLS settings for peer ports, or undefined if they do not use TLS. Throws TlsError.
 */
export function peerPortTls(
  { peerTls: tls, listenPeerUrls, selfSignedYears: years }: DaemonConfig,
  dataDir: string,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): TlsSettings | undefined {
  if (!tls.isAuto && tls.certFile === '') return undefined;
  const hosts = listenPeerUrls.map(({ host }) => host);
  return withCertificate(tls, join(dataDir, 'fixtures', 'peer'), { hosts, years, wallMs: clock.wallMs(), logger });
}

function withCertificate(tls: PortTls, directory: string, how: Omit<SelfSignedOptions, 'directory'>): TlsSettings {
  return tls.isAuto ? { ...tls, ...selfSignedFiles({ directory, ...how }), isSelfSigned: true } : tls;
}
