/** Removes the credentials from the handshakes in a response to `fetchSockets`. */

/** The fields of Socket.IO's handshake that hold no credentials, and its URL, whose query can. */
interface Handshake {
  readonly time?: string;
  readonly issued?: number;
  readonly address?: string;
  readonly xdomain?: boolean;
  readonly secure?: boolean;
  readonly url?: string;
}

/** Keeps only known fields, because any header, or a field that a middleware adds, can hold a secret. */
export function withoutCredentials(published: unknown): object {
  const socket = published as { readonly handshake: Handshake };
  const { time, issued, address, xdomain, secure, url } = socket.handshake;
  const path = url?.split('?', 1)[0];
  return {
    ...socket,
    handshake: { time, issued, address, xdomain, secure, url: path, headers: {}, query: {}, auth: {} },
  };
}
