/**
 * Detects configurations in which non-members can use the peer port, for example when neither a
 * certificate nor a secret is required. The peer port bypasses authentication, so any accepted
 * connection can read and write all data.
 */
import { haveCommonCa, type TlsSettings, wantsClientCertificate } from '@quorate/rpc/tls';
import type { PeerSecretOptions } from './peer-secrets.ts';

export interface PeerPortSettings {
  readonly listenUrls: readonly string[];
  readonly tls?: TlsSettings | undefined;
  readonly secret?: PeerSecretOptions | undefined;
  /** CA file of the client port. Empty or undefined if there is none. */
  readonly clientCaFile?: string | undefined;
}

export interface OpenPort {
  /** The warning to log, and how to fix its cause. */
  readonly message: string;
  readonly advice: string;
}

const secretAdvice = 'give all members the same --peer-secret-file';

/** Returns a warning if the settings let non-members use the peer port. */
export function openPortWarning({
  listenUrls,
  tls,
  secret,
  clientCaFile = '',
}: PeerPortSettings): OpenPort | undefined {
  const urls = listenUrls.filter((url) => !isLoopback(url));
  if (urls.length === 0 || secret?.isRequired === true) return undefined;
  if (secret !== undefined) {
    return {
      message: 'the peer port still accepts non-members: the peer secret is optional',
      advice: 'once all members have the secret, remove --peer-secret-required=false',
    };
  }
  const everything = 'read and write all data, even with authentication enabled';
  const isSecure = urls.every((url) => url.startsWith('https:'));
  if (!isSecure || tls === undefined || tls.isSelfSigned || !wantsClientCertificate(tls)) {
    return {
      message: `any client that can connect to the peer port can ${everything}`,
      advice: `${secretAdvice}, or certificates and --peer-trusted-ca-file`,
    };
  }
  if (tls.allowedCommonNames.length > 0 || tls.allowedHostnames.length > 0) return undefined;
  const names = 'set --peer-cert-allowed-cn or --peer-cert-allowed-hostname';
  if (tls.trustedCaFile === '') {
    return {
      message: `any client with a certificate from a public CA can connect to the peer port and ${everything}`,
      advice: `set --peer-trusted-ca-file, or ${names}`,
    };
  }
  if (!haveCommonCa(tls.trustedCaFile, clientCaFile)) return undefined;
  return {
    message: `clients can connect to the peer port with their certificates and ${everything}`,
    advice: `${names}, or ${secretAdvice}`,
  };
}

export function isLoopback(url: string): boolean {
  return /^(localhost|127\..*|\[::1\])$/.test(new URL(url).hostname);
}
