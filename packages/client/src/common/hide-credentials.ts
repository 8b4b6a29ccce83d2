/** Replaces the user name and password in a URL, which may be malformed, so that an error can show it. */
export function hideCredentials(url: string): string {
  return url.replace(/^([a-z0-9+.-]+:\/\/)?.*@/is, '$1***@');
}
