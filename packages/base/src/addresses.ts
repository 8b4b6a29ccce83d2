/** Formats the remote address of a connection. */

/**
 * Strips the `::ffff:` prefix that dual-stack sockets add to IPv4 addresses. Returns the string
 * `undefined` for a socket that no longer has an address.
 */
export function plainAddress(address: string | undefined): string {
  return `${address}`.replace(/^::ffff:(?=\d+\.)/, '');
}
