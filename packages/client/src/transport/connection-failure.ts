/** Connection error messages shared by both transports, with a hint when only one side uses TLS. */
import { openSslReason } from '@quorate/base';

/** Message for a plaintext connection that was closed before the first HTTP/2 frame. The causes look alike. */
export const closedImmediately: string =
  'the connection was closed immediately: the endpoint may be a fleet replica that is not a voter, so retry or use a voter; ' +
  'if the endpoint uses TLS, use https:// or set tls';

/** Builds the message for a failed connection from the socket's error message. */
export function connectionFailure(message: string): string {
  const reason = openSslReason(message) ?? message;
  return /wrong version number|packet length too long/.test(reason)
    ? `${reason}: the endpoint does not use TLS; use http://`
    : reason;
}
