/**
 * Checks the peer URLs of members that are added or updated, as etcd does
 * (client/pkg/types/urls.go).
 */
import { KvError } from '@quorate/proto';

/** Matches a scheme, host and port, with no path. */
const peerUrl = /^https?:\/\/(?:\[[0-9A-Fa-f:.%]+\]|[^[\]/\\?#@:\s]+):(\d{1,5})$/;
const portMax = 65_535;

/**
 * Returns the URLs sorted, as needed to derive a member ID. Throws like {@link checkedPeerUrls}.
 */
export function sortedPeerUrls(urls: readonly string[]): string[] {
  return checkedPeerUrls(urls).sort();
}

/**
 * Returns the normalized URLs in their original order. Throws KvError memberBadUrls if the list is
 * empty or a URL is invalid.
 */
export function checkedPeerUrls(urls: readonly string[]): string[] {
  const trimmed = urls.map((url) => url.trim().replace(/^https?:/i, (scheme) => scheme.toLowerCase()));
  if (trimmed.length === 0 || !trimmed.every(isPeerUrl)) throw new KvError('memberBadUrls');
  return trimmed;
}

function isPeerUrl(url: string): boolean {
  const port = peerUrl.exec(url)?.[1];
  return port !== undefined && Number(port) <= portMax && URL.canParse(url);
}
