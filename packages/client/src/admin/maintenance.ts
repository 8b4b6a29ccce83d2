/**
 * The Maintenance service: status, alarms, defragmentation, snapshots, hashes, leader transfer and
 * downgrades.
 */

import { Readable } from 'node:stream';
import {
  AlarmMember,
  AlarmRequestAlarmAction,
  type AlarmResponse,
  AlarmType,
  type DefragmentResponse,
  DowngradeRequestDowngradeAction,
  type DowngradeResponse,
  type HashKVResponse,
  type MoveLeaderResponse,
  maintenanceService,
  type SnapshotResponse,
  type StatusResponse,
} from '@quorate/proto';
import { type CallOptions, parseCallOptions } from '../calls/call-options.ts';
import type { Caller } from '../calls/caller.ts';
import { type Id, idOf, requestOf } from '../common/check-options.ts';
import { closeWhenDropped } from '../common/dropped-iterators.ts';

const { alarm, defragment, downgrade, hashKV, moveLeader, snapshot, status } = maintenanceService.methods;

/**
 * Status, alarms, defragmentation and backups. Methods that target one member take its endpoint,
 * which is optional if there is only one, as with an embedded member.
 *
 * @example
 * ```ts
 * for (const endpoint of client.endpoints) {
 *   const { version, dbSize } = await client.maintenance.status(endpoint);
 *   console.log(endpoint, version, dbSize);
 * }
 * ```
 */
export class Maintenance {
  readonly #caller: Caller;

  /** @internal */
  constructor(caller: Caller) {
    this.#caller = caller;
  }

  /** Returns a member's version, database size, log position and view of the leader. */
  async status(endpoint?: string, call?: CallOptions): Promise<StatusResponse> {
    return this.#caller.unary(status, {}, this.#callTo(endpoint, call));
  }

  /** Lists the active alarms, which restrict writes. */
  alarmList(call?: CallOptions): Promise<AlarmResponse> {
    return this.#caller.unary(alarm, { action: AlarmRequestAlarmAction.GET }, call);
  }

  /** Disarms one alarm of one member. The response lists the disarmed alarms. */
  async alarmDisarm(member: AlarmMember, call?: CallOptions): Promise<AlarmResponse> {
    const { memberID, alarm: type } = AlarmMember.create(requestOf(AlarmMember, member));
    return this.#caller.unary(alarm, { action: AlarmRequestAlarmAction.DEACTIVATE, memberID, alarm: type }, call);
  }

  /** Disarms all alarms in sequence and returns them. Stops at the first failure. */
  async alarmDisarmAll(call?: CallOptions): Promise<AlarmMember[]> {
    const parsed = parseCallOptions(call);
    const { alarms } = await this.alarmList(parsed);
    const disarmed: AlarmMember[] = [];
    for (const active of alarms) {
      if (active.alarm === AlarmType.NONE) continue;
      disarmed.push(...(await this.alarmDisarm(active, parsed)).alarms);
    }
    return disarmed;
  }

  /**
   * Hashes a member's keys up to `revision`, or all of them for 0. Different hashes on two members
   * indicate corruption.
   */
  async hashKv(endpoint?: string, revision = 0, call?: CallOptions): Promise<HashKVResponse> {
    return this.#caller.unary(hashKV, { revision }, this.#callTo(endpoint, call));
  }

  /** Shrinks a member's database file by releasing its free space. */
  async defragment(endpoint?: string, call?: CallOptions): Promise<DefragmentResponse> {
    return this.#caller.unary(defragment, {}, this.#callTo(endpoint, call));
  }

  /**
   * Streams a snapshot of the database in chunks. The last 32 bytes are the SHA-256 of the
   * preceding data. As in etcd, it has only what the member has applied, which may be stale.
   * `backup` makes sure that it is current.
   */
  snapshot(call?: CallOptions): AsyncGenerator<SnapshotResponse, void, undefined> {
    return closeWhenDropped(this.#caller.serverStream(snapshot, {}, call));
  }

  /**
   * Returns {@link snapshot} as a readable byte stream.
   *
   * @example
   * ```ts
   * const endpoint = client.endpoints[0]!;
   * await client.kv.get('any', {}, { endpoint }); // waits until that member is caught up
   * await pipeline(client.maintenance.snapshotStream({ endpoint }), createWriteStream('backup.db'));
   * ```
   */
  snapshotStream(call?: CallOptions): Readable {
    return Readable.from(blobsOf(this.snapshot(call)), { objectMode: false });
  }

  /**
   * Transfers leadership to another member. The request must go to the current leader, so set its
   * endpoint in `call`.
   */
  async moveLeader(targetID: Id, call?: CallOptions): Promise<MoveLeaderResponse> {
    return this.#caller.unary(moveLeader, { targetID: idOf('targetID', targetID) }, call);
  }

  /** Rejects unless the cluster can be downgraded to `version`. */
  downgradeValidate(version: string, call?: CallOptions): Promise<DowngradeResponse> {
    return this.#caller.unary(downgrade, { action: DowngradeRequestDowngradeAction.VALIDATE, version }, call);
  }

  /** Starts a downgrade to `version`, which must be one minor version below the cluster's. */
  downgradeEnable(version: string, call?: CallOptions): Promise<DowngradeResponse> {
    return this.#caller.unary(downgrade, { action: DowngradeRequestDowngradeAction.ENABLE, version }, call);
  }

  /** Cancels a downgrade. The cluster version returns to the version that its members run. */
  downgradeCancel(call?: CallOptions): Promise<DowngradeResponse> {
    return this.#caller.unary(downgrade, { action: DowngradeRequestDowngradeAction.CANCEL }, call);
  }

  #callTo(endpoint: string | undefined, call: CallOptions | undefined): CallOptions {
    return { ...parseCallOptions(call), endpoint: endpoint ?? this.#onlyEndpoint() };
  }

  #onlyEndpoint(): string {
    const [endpoint, ...others] = this.#caller.endpoints;
    if (endpoint !== undefined && others.length === 0) return endpoint;
    throw new TypeError(`endpoint must be one of ${this.#caller.endpoints.join(', ')}`);
  }
}

async function* blobsOf(chunks: AsyncIterable<SnapshotResponse>): AsyncGenerator<Buffer, void, undefined> {
  for await (const { blob } of chunks) yield blob;
}
