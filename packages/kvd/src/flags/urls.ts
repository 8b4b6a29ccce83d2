/** Parses listen and advertise URLs, with the same validation as etcd's client/pkg/types. */
import type { HostUrl } from '@quorate/runtime/serving';
import { FlagValueError, listParts } from './go-values.ts';

/**
 * Parses a comma-separated URL list, sorted and deduplicated as in etcd. An empty string gives an
 * empty list.
 */
export function parseUrls(text: string): readonly HostUrl[] {
  if (text === '') return [];
  const unique = [...new Set(listParts(text))];
  return unique.length === 0 ? [parseUrl('')] : unique.sort(compareText).map(parseUrl);
}

/** Parses one URL. Throws FlagValueError with etcd's message. */
export function parseUrl(text: string): HostUrl {
  const scheme = /^([a-zA-Z][a-zA-Z0-9+.-]*):/.exec(text)?.[1];
  if (scheme === undefined && /^[^/]*:/.test(text)) {
    throw new FlagValueError(
      `parse "${text}": first path segment in URL cannot contain colon; begin with http:// or https://`,
    );
  }
  if (scheme === 'unix' || scheme === 'unixs') {
    const path = text.slice(scheme.length + 1).replace(/^\/\//, '');
    if (path === '') throw new FlagValueError(`URL must name a socket, as in unix:///run/kvd.sock: ${text}`);
    return { text, scheme, host: '', port: 0, path };
  }
  if (scheme !== 'http' && scheme !== 'https') {
    throw new FlagValueError(`URL scheme must be http, https, unix, or unixs: ${text}`);
  }
  const [, authority = '', path = ''] = /^https?:(?:\/\/)?([^/?#]*)(.*)$/.exec(text) ?? [];
  const [, bracketed, plain, portText] = /^(?:\[([^\]]*)\]|([^:]*))(?::(.*))?$/.exec(authority) ?? [];
  if (portText === undefined) throw new FlagValueError(`URL address does not have the form "host:port": ${text}`);
  if (!/^\d*$/.test(portText) || Number(portText) > 65_535) {
    throw new FlagValueError(`parse "${text}": invalid port ":${portText}" after host`);
  }
  if (path !== '') throw new FlagValueError(`URL must not contain a path: ${text}`);
  return { text, scheme, host: bracketed ?? plain ?? '', port: Number(portText) };
}

/** Compares strings in the order of Go's sort.Strings. */
export function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
