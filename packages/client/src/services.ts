/**
 * The services of a cluster in convenient form, as everything has them that can make calls:
 * clients, embedded members, namespaces.
 */
import type { Clock } from '@quorate/base';
import { maintenanceService, type StatusResponse } from '@quorate/proto';
import { Auth } from './auth.ts';
import { type Bytes, toBuffer } from './bytes.ts';
import type { Caller, CallOptions } from './call.ts';
import { Cluster } from './cluster.ts';
import { Kv } from './kv.ts';
import { Lease } from './lease.ts';
import { Maintenance } from './maintenance.ts';
import { PrefixingCaller } from './prefixing-caller.ts';
import { saveSnapshot } from './snapshot-file.ts';
import { type Stubs, stubsOf } from './stubs.ts';
import { ValueSpace } from './value-space.ts';
import type { Watcher, WatchOptions } from './watch.ts';
import { Watches } from './watch-streams.ts';

/** Keys, leases, watches and locks. */
export class KeyServices extends ValueSpace {
  /** Reads and writes keys. */
  readonly kv: Kv;
  /** Grants, renews and revokes leases. */
  readonly lease: Lease;
  /** The source of time of all timers. */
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

  /**
   * Watches a key, or with `prefix: true` all keys that begin with it, from now on or from a
   * revision; see {@link Watcher}. Throws the signal's reason.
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

  /** The keys that begin with `prefix`, without it, as if they were all there are. */
  namespace(prefix: Bytes): Namespace {
    return new Namespace(this.#caller, prefix);
  }
}

/**
 * The keys that begin with a prefix, without it. Leases are not divided: their ids are those of the
 * cluster. Watches share streams with one another, not with those outside.
 */
export class Namespace extends KeyServices {
  /** `caller` is a client, say, or another namespace. */
  constructor(caller: Caller, prefix: Bytes) {
    super(new PrefixingCaller(caller, toBuffer(prefix)));
  }
}

/** All services. */
export class Services extends KeyServices {
  /** Lists and changes the members. */
  readonly cluster: Cluster;
  /** Health, space and backups. */
  readonly maintenance: Maintenance;
  /** Users, roles and what they may do. */
  readonly auth: Auth;
  /** Every unary method of every service: `client.rpc.lease.leaseGrant({ ttl: 10 })`. */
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
   * Writes a backup of the whole store to a new file, from which `kvctl snapshot restore` and
   * etcd's tools make a cluster. The file has its name only when all of it is on the disk.
   */
  async backup(file: string, call?: CallOptions): Promise<void> {
    const { path } = await saveSnapshot(file, () => this.maintenance.snapshot(call));
    if (path !== file) throw new Error(`the backup is in ${path}: its file system refused to rename it`);
  }
}
