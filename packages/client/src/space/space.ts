/**
 * The interface on which sessions, locks, elections, transactional memory and mirrors are built.
 */
import type { Clock } from '@quorate/base';
import type { Bytes } from '../common/bytes.ts';
import type { Kv } from '../kv/kv.ts';
import type { Lease } from '../leases/lease.ts';
import type { Watcher, WatchOptions } from '../watches/watch.ts';

/**
 * Access to keys, watches and leases, as provided by a client, an embedded member or a namespace.
 */
export interface Space {
  readonly kv: Kv;
  readonly lease: Lease;
  readonly clock: Clock;
  /** Watches a key or a range of keys. */
  watch(key: Bytes, options?: WatchOptions): Watcher;
}
