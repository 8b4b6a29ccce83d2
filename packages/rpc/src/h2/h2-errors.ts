/**
 * HTTP/2 connection and stream errors (RFC 9113, 5.4). Frame handlers throw them, and the
 * connection responds with GOAWAY or RST_STREAM. They never reach a call handler.
 */
import { ErrorCode } from './frames.ts';

/** Closes the connection with a GOAWAY that carries `code`, and `message` as debug data. */
export class ConnectionError extends Error {
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string) {
    super(message);
    this.name = 'ConnectionError';
    this.code = code;
  }
}

/** Resets one stream with `code`. */
export class StreamError extends Error {
  readonly code: ErrorCode;
  readonly streamId: number;

  constructor(streamId: number, code: ErrorCode, message: string) {
    super(message);
    this.name = 'StreamError';
    this.code = code;
    this.streamId = streamId;
  }
}

/** Creates a ConnectionError with code PROTOCOL_ERROR. */
export function protocolError(message: string): ConnectionError {
  return new ConnectionError(ErrorCode.protocolError, message);
}
