/** gRPC status codes, with their canonical and Go names. */

/** Every gRPC status code. */
export const Status = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const;

/** A canonical status name, such as `'OUT_OF_RANGE'`. */
export type StatusName = keyof typeof Status;

/** A numeric gRPC status code, from 0 to 16. */
export type StatusCode = (typeof Status)[StatusName];

// Go's status names, which etcd uses in watch cancel reasons and etcdctl errors.
const goNames = [
  'OK',
  'Canceled',
  'Unknown',
  'InvalidArgument',
  'DeadlineExceeded',
  'NotFound',
  'AlreadyExists',
  'PermissionDenied',
  'ResourceExhausted',
  'FailedPrecondition',
  'Aborted',
  'OutOfRange',
  'Unimplemented',
  'Internal',
  'Unavailable',
  'DataLoss',
  'Unauthenticated',
] as const;

/**
 * Returns Go's name for a status, such as `PermissionDenied`, or `Code(17)` for an unknown one.
 * etcd uses these names in metrics and messages.
 */
export function goStatusName(status: number): string {
  return goNames[status] ?? `Code(${status})`;
}

/** Formats an error as grpc-go does: `rpc error: code = PermissionDenied desc = …`. */
export function formatRpcError(status: number, message: string): string {
  return `rpc error: code = ${goStatusName(status)} desc = ${message}`;
}
