/** The high-level API shared by clients, embedded members and namespaces. */
import type { Clock } from '@quorate/base';
import { maintenanceService, type StatusResponse } from '@quorate/proto';
import { Auth } from './admin/auth.ts';
import { Cluster } from './admin/cluster.ts';
import { type BackupOptions, currentSnapshot } from './admin/current-snapshot.ts';
import { type EraseHistoryOptions, eraseHistory } from './admin/erase-history.ts';
import { Maintenance } from './admin/maintenance.ts';
import { saveSnapshot } from './admin/snapshot-file.ts';
import { parseOperation } from './calls/call-options.ts';
import type { Caller } from './calls/caller.ts';
import { callerAccess } from './calls/caller-access.ts';
import { embeddedEndpoint } from './calls/embedded-pool.ts';
import { PrefixingCaller, scopeOf } from './calls/prefixing-caller.ts';
import { type Stubs, stubsOf } from './calls/stubs.ts';
import { type Bytes, toBuffer } from './common/bytes.ts';
import { Kv } from './kv/kv.ts';
import { Lease } from './leases/lease.ts';
import { ValueSpace } from './values/value-space.ts';
import type { Watcher, WatchOptions } from './watches/watch.ts';
import { Watches } from './watches/watch-streams.ts';

/** Keys, leases, watches and locks. */
export class KeyServices extends ValueSpace {
  /** Reads and writes keys. */
  readonly kv: Kv;
  /** Grants, renews and revokes leases. */
  readonly lease: Lease;
  /** The clock used for all timers. */
  readonly clock: Clock;
  readonly #caller: Caller;
  readonly #watches: Watches;

  /** @internal */
  constructor(caller: Caller) {
    super();
    this.#caller = caller;
    this.#watches = new Watches(caller);
    this.clock = caller.clock;
    this.kv = new Kv(caller);
    this.lease = new Lease(caller);
  }

  static {
    callerAccess.callerOf = (services) => (services as KeyServices).#caller;
    callerAccess.isEmbedded = (services) => #caller in services && services.#caller.endpoints[0] === embeddedEndpoint;
    callerAccess.isInProcess = (services) => #caller in services && services.#caller.isInProcess === true;
    callerAccess.scopeOf = (services) =>
      #caller in services ? scopeOf(services.#caller) : { root: services, prefix: '' };
  }

  /**
   * Watches a key, or a prefix with `prefix: true`, from now on or from a given revision. See
   * {@link Watcher}. Throws the signal's reason if it is already aborted.
   *
   * @example
   * ```ts
   * for await (const update of client.watch('config/', { prefix: true })) {
   *   if (update.kind === 'events') for (const { kv } of update.events) console.log(`${kv.key}: ${kv.value}`);
   * }
   * ```
   */
  watch(key: Bytes, options?: WatchOptions): Watcher {
    return this.#watches.watch(key, options);
  }

  /** @internal Returns the status of whichever member serves the next request. */
  memberStatus(): Promise<StatusResponse> {
    return this.#caller.unary(maintenanceService.methods.status, {});
  }

  /** Returns a view of the keys under `prefix`, with the prefix removed. */
  namespace(prefix: Bytes): Namespace {
    return new Namespace(this.#caller, prefix);
  }
}

/**
 * A view of the keys under a prefix, with the prefix removed. Lease ids remain cluster-wide.
 * Watches in a namespace share their own streams.
 */
export class Namespace extends KeyServices {
  /** Creates a namespace on top of `caller`, such as a client. */
  constructor(caller: Caller, prefix: Bytes) {
    super(new PrefixingCaller(caller, toBuffer(prefix)));
  }
}

/** All services of a cluster. */
export class Services extends KeyServices {
  /** Manages cluster membership. */
  readonly cluster: Cluster;
  /** Status, alarms, defragmentation and backups. */
  readonly maintenance: Maintenance;
  /** Manages users, roles and permissions. */
  readonly auth: Auth;
  /**
   * Every unary method of every service: `client.rpc.lease.leaseGrant({ ttl: 10 })`.
   *
   * Requests may also use etcd's field names `ID` and `TTL`. Unknown fields are rejected.
   */
  readonly rpc: Stubs;

  /** @internal */
  constructor(caller: Caller) {
    super(caller);
    this.cluster = new Cluster(caller);
    this.maintenance = new Maintenance(caller);
    this.auth = new Auth(caller);
    this.rpc = stubsOf(caller);
  }

  /**
   * Saves a snapshot of the whole store to a new file, which `kvctl snapshot restore` and etcd's
   * tools can restore. The file gets its final name only when it is complete and durable.
   *
   * It contains every write that was acknowledged before the call. If no member can confirm that, as
   * without a quorum, the call rejects unless `allowStale` is set.
   */
  async backup(file: string, options: BackupOptions = {}): Promise<void> {
    const parsed = parseOperation<Pick<BackupOptions, 'allowStale'>>('backup', options, { allowStale: 'flag' });
    const { endpoints } = callerAccess.callerOf(this);
    const { path } = await saveSnapshot(file, () => currentSnapshot(this, { ...parsed, endpoints }));
    if (path !== file) throw new Error(`the backup was saved as ${path} because the file system could not rename it`);
  }

  /**
   * Removes every key and value that was deleted or overwritten before the call from the files of
   * all members, while they serve. Current data stays. As after a compaction, reads of older
   * revisions, and watches that start or lag there, fail afterward. Backups are not changed.
   *
   * Rejects with the member's name if one is down, is too old, has too little disk space, or has
   * set-aside data. It is safe to cancel and to repeat, and has no default timeout.
   * See [Erase a user](../data-modeling.md#erase-a-user).
   */
  eraseHistory(options: EraseHistoryOptions = {}): Promise<void> {
    return eraseHistory(callerAccess.callerOf(this), options);
  }
}
