/**
 * Extracts the reason from an OpenSSL error message, without the function and file names. Returns
 * undefined for other messages.
 */
export function openSslReason(message: string): string | undefined {
  return /:SSL routines:[^:]*:([^:\n]+)/.exec(message)?.[1];
}
