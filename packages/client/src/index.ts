/**
 * The cluster client, exported by `quorate/client` and `quorate`.
 *
 * @module client
 */
export type { Clock, Logger, NestLogger, Random, Timer } from '@quorate/base';
export { KvError, PermissionType } from '@quorate/proto';
export { type Access, Auth } from './admin/auth.ts';
export { Cluster } from './admin/cluster.ts';
export type { BackupOptions } from './admin/current-snapshot.ts';
export type { EraseHistoryOptions, ErasureProgress } from './admin/erase-history.ts';
export { Maintenance } from './admin/maintenance.ts';
export { AlarmType, EventType, type ResponseWithHeader, StatusCode, type WatchEvent } from './calls/api.ts';
export type { CallOptions } from './calls/call-options.ts';
export type { RetryMode } from './calls/call-retry.ts';
export type { ClientOptions } from './calls/client-options.ts';
export type { UserOptions } from './calls/login.ts';
export type { Stubs } from './calls/stubs.ts';
export { Client } from './client.ts';
export type { Bytes } from './common/bytes.ts';
export {
  ClosedError,
  CompactedError,
  LeaseLostError,
  RpcError,
  StoreReplacedError,
  WatchCanceledError,
} from './common/errors.ts';
export type { AsyncReader } from './common/mailbox.ts';
export type { Limits } from './common/time-limits.ts';
export type { CallTraceEvent, LockTraceEvent, TraceEvent } from './common/tracing.ts';
export type { KeyBounds } from './kv/key-span.ts';
export { Kv } from './kv/kv.ts';
export type { DeleteOptions, GetOptions, KeyRange, PutOptions, SortOrder, SortTarget } from './kv/ranges.ts';
export { type CompareOperator, compare, op, type Transaction } from './kv/txn.ts';
export type { KeepAlive, KeepAliveOptions } from './leases/keep-alive.ts';
export { Lease } from './leases/lease.ts';
export type { QueuePosition } from './locks/contender.ts';
export { Election, type LeaderUpdate } from './locks/election.ts';
export { LockNameConflictError } from './locks/lock-queue.ts';
export { Mutex } from './locks/mutex.ts';
export { Session, SessionClosedError, SessionExpiredError, type SessionOptions } from './locks/session.ts';
export {
  type AcquiredLock,
  type HeldLock,
  type LockOptions,
  type TryLockResult,
  tryWithLock,
  withLock,
} from './locks/with-lock.ts';
export type * from './messages.ts';
export { Namespace } from './services.ts';
export { Mirror, type MirrorOptions } from './space/mirror.ts';
export type { Space } from './space/space.ts';
export { EndpointError } from './transport/endpoint.ts';
export { grpcTransport } from './transport/grpc-channel.ts';
export type { GrpcOptions, TlsOptions } from './transport/transport-options.ts';
export type {
  AtomicMapOptions,
  AtomicMapOptionsInit,
  AtomicPutOptions,
  AtomicTransaction,
  AtomicTransactionValues,
} from './values/atomic.ts';
export { type AtomicOptions, atomically } from './values/atomically.ts';
export type { Isolation } from './values/attempt.ts';
export { ConditionFailedError } from './values/included.ts';
export { LiveMap, type LiveMapOptions, type MapChange } from './values/live-map.ts';
export type { StandardSchema } from './values/standard-schema.ts';
export { InvalidValueError, type ValueCodec } from './values/value-codec.ts';
export type {
  CountOptions,
  DeletePrefixOptions,
  PagesOptions,
  PagesOptionsInit,
  ScanOptions,
  ScanOptionsInit,
} from './values/value-ranges.ts';
export { type ClosableSpace, ValueSpace } from './values/value-space.ts';
export type { Change, UpdateOptions } from './values/value-updates.ts';
export { type ValueChange, ValueWatcher, type ValueWatchOptions } from './values/value-watcher.ts';
export type { IfRevision, PutValueOptions } from './values/value-writes.ts';
export { type Entry, Values } from './values/values.ts';
export { type MockWatcherMembers, mockWatcher } from './watches/mock-watcher.ts';
export type { Watcher, WatchOptions, WatchUpdate } from './watches/watch.ts';
