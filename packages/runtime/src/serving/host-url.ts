/** The parsed form of a listen URL. */

/**
 * A URL of the form `http://host:port` or `https://host:port`, or a Unix socket as `unix:///path`
 * or, with TLS, `unixs:///path`.
 */
export interface HostUrl {
  /** The original URL. */
  readonly text: string;
  readonly scheme: 'http' | 'https' | 'unix' | 'unixs';
  /** The host, without IPv6 brackets. May be empty. */
  readonly host: string;
  readonly port: number;
  /** The path of a Unix socket, which has no host or port. */
  readonly path?: string;
}

/** Returns whether the URL's scheme uses TLS. */
export function isSecure({ scheme }: Pick<HostUrl, 'scheme'>): boolean {
  return scheme === 'https' || scheme === 'unixs';
}
