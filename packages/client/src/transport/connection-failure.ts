/** Connection error messages shared by both transports, with a hint when only one side uses TLS. */
import { openSslReason } from '@quorate/base';

/** Message for a plaintext connection that was closed before the first HTTP/2 frame. */
export const closedImmediately =
  'the connection was closed immediately: if the endpoint uses TLS, use https:// or set tls';

/** Builds the message for a failed connection from the socket's error message. */
export function connectionFailure(message: string): string {
  const reason = openSslReason(message) ?? message;
  return /wrong version number|packet length too long/.test(reason)
    ? `${reason}: the endpoint does not use TLS; use http://`
    : reason;
}
