/**
 * The cluster client, exported by `quorate/client` and `quorate`.
 *
 * @module client
 */
export type { Clock, Logger, Random, Timer } from '@quorate/base';
export { KvError, PermissionType } from '@quorate/proto';
export { AlarmType, EventType, type ResponseWithHeader, StatusCode, type WatchEvent } from './api.ts';
export {
  type Atomic,
  type AtomicOptions,
  type AtomicPutOptions,
  type AtomicValues,
  atomically,
  type Isolation,
} from './atomically.ts';
export { type Access, Auth } from './auth.ts';
export type { Bytes } from './bytes.ts';
export type { CallOptions } from './call-options.ts';
export type { RetryMode } from './call-retry.ts';
export { Client } from './client.ts';
export type { ClientOptions } from './client-options.ts';
export { Cluster } from './cluster.ts';
export { Election, type LeaderUpdate } from './election.ts';
export { EndpointError } from './endpoint.ts';
export {
  ClosedError,
  CompactedError,
  LeaseLostError,
  RpcError,
  StoreReplacedError,
  WatchCanceledError,
} from './errors.ts';
export { grpcTransport } from './grpc-channel.ts';
export type { KeepAlive, KeepAliveOptions } from './keep-alive.ts';
export { Kv } from './kv.ts';
export { Lease } from './lease.ts';
export { LiveMap, type LiveMapOptions, type MapChange } from './live-map.ts';
export { LockNameConflictError, type QueuePosition } from './lock-queue.ts';
export type { UserOptions } from './login.ts';
export type { AsyncReader } from './mailbox.ts';
export { Maintenance } from './maintenance.ts';
export type * from './messages.ts';
export { Mirror, type MirrorOptions } from './mirror.ts';
export { Mutex } from './mutex.ts';
export type { DeleteOptions, GetOptions, KeyRange, PutOptions, SortOrder, SortTarget } from './ranges.ts';
export { Namespace } from './services.ts';
export { Session, SessionClosedError, SessionExpiredError, type SessionOptions } from './session.ts';
export type { Space } from './space.ts';
export type { StandardSchema } from './standard-schema.ts';
export type { Stubs } from './stubs.ts';
export type { Limits } from './time-limits.ts';
export type { CallTraceEvent, LockTraceEvent, TraceEvent } from './tracing.ts';
export type { GrpcOptions, TlsOptions } from './transport-options.ts';
export { type CompareOperator, compare, op, type Transaction } from './txn.ts';
export { InvalidValueError, type ValueCodec } from './value-codec.ts';
export { type ClosableSpace, ValueSpace } from './value-space.ts';
export type { Change, UpdateOptions } from './value-updates.ts';
export { type ValueChange, ValueWatcher, type ValueWatchOptions } from './value-watcher.ts';
export {
  type Entry,
  type IfRevision,
  type PagesOptions,
  type PutValueOptions,
  type ScanOptions,
  Values,
} from './values.ts';
export type { Watcher, WatchOptions, WatchUpdate } from './watch.ts';
export { type HeldLock, type LockOptions, type TryLockResult, tryWithLock, withLock } from './with-lock.ts';
