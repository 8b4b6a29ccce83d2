/**
 * The HTTP status and JSON body of gateway errors. Three generations of grpc-gateway used different
 * formats, so responses include the fields of all of them.
 */
import { STATUS_CODES } from 'node:http';
import { Status, type StatusCode } from '@quorate/proto';
import type { RpcStatus } from '../../error-status.ts';

const httpStatuses: Readonly<Record<StatusCode, number>> = {
  [Status.OK]: 200,
  [Status.CANCELLED]: 499,
  [Status.UNKNOWN]: 500,
  [Status.INVALID_ARGUMENT]: 400,
  [Status.DEADLINE_EXCEEDED]: 504,
  [Status.NOT_FOUND]: 404,
  [Status.ALREADY_EXISTS]: 409,
  [Status.PERMISSION_DENIED]: 403,
  [Status.RESOURCE_EXHAUSTED]: 429,
  [Status.FAILED_PRECONDITION]: 400,
  [Status.ABORTED]: 409,
  [Status.OUT_OF_RANGE]: 400,
  [Status.UNIMPLEMENTED]: 501,
  [Status.INTERNAL]: 500,
  [Status.UNAVAILABLE]: 503,
  [Status.DATA_LOSS]: 500,
  [Status.UNAUTHENTICATED]: 401,
};

/** Maps a gRPC status to an HTTP status. */
export function httpStatusOf(code: StatusCode): number {
  return httpStatuses[code];
}

/** Returns the response body of a failed unary call. */
export function errorBody({ code, message }: RpcStatus): string {
  return JSON.stringify({ error: message, message, code });
}

/** Returns the last line of a failed stream. */
export function errorLine({ code, message }: RpcStatus): string {
  const status = httpStatusOf(code);
  const older = { grpc_code: code, http_code: status, message, http_status: STATUS_CODES[status] ?? '' };
  return `${JSON.stringify({ error: { ...older, code } })}\n`;
}
