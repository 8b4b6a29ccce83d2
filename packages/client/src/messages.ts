/**
 * The request and response messages of the etcd API, as used by `rpc`. They are documented with the
 * methods that use them.
 *
 * @module messages
 */
export type { Event, KeyValue, KvErrorCode, Permission } from '@quorate/proto';
export type * from '@quorate/proto/rpc';
