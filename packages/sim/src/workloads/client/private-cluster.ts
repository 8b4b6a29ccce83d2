/**
 * A cluster of one member for a single workload, which may fill, wipe or restore it without
 * affecting the others. A replacement has the same ID and address, and reuses revisions.
 */
import type { Random } from '@quorate/base';
import { op } from '@quorate/client';
import { AlarmRequestAlarmAction, AlarmType, services } from '@quorate/proto';
import { initialMemberIds, type MemberConfig } from '@quorate/server';
import { ClientPort } from '../../apps/client-port.ts';
import type { AppNetwork } from '../../apps/sim-app.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { ReferenceHistory } from '../../cluster/reference-history.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { SimMember } from '../../cluster/sim-member.ts';
import { SimNetwork } from '../../cluster/sim-network.ts';
import type { Scheduler } from '../../scheduler.ts';

export class PrivateCluster implements AppNetwork {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly delayMs: () => number;
  /** The history of each incarnation, oldest first. */
  readonly truths: ReferenceHistory[] = [];
  readonly #cluster: SimCluster;
  readonly #name: string;
  readonly #recordKey: string | undefined;
  #host: SimMember | undefined;
  #port: ClientPort | undefined;
  /** The number of each write in the current history. All writes are distinct. */
  #writes: number[] = [];
  #writeCount = 0;

  /** With `recordKey`, each write also stores its number there, as a JSON object. */
  constructor(cluster: SimCluster, random: Random, name: string, recordKey?: string) {
    this.#recordKey = recordKey;
    this.#name = name;
    this.#cluster = cluster;
    this.scheduler = cluster.scheduler;
    this.random = random;
    this.delayMs = appsOf(cluster).delayMs;
  }

  get truth(): ReferenceHistory {
    return this.truths.at(-1)!;
  }

  /** Number of writes in the current history. */
  get length(): number {
    return this.#writes.length;
  }

  endpoints(): string[] {
    return [`http://${this.#name}:2379`];
  }

  route(host: string): string {
    return host;
  }

  portOf(): ClientPort | undefined {
    return this.#port;
  }

  /**
   * Replaces the cluster with one that has its first `keptCount` writes, and gets `addedCount` new
   * ones before clients can reach it. `changes` override the configuration of its member.
   */
  async replace(keptCount: number, addedCount: number, changes: Partial<MemberConfig> = {}): Promise<void> {
    const { scheduler, random } = this;
    const { trace } = this.#cluster;
    const name = this.#name;
    const config: MemberConfig = {
      ...this.#cluster.configOf(name),
      advertiseClientUrls: this.endpoints(),
      autoCompaction: undefined,
      disarmNoSpace: false,
      ...changes,
    };
    const initialVoters = [...initialMemberIds(config).values()];
    const network = new SimNetwork(scheduler, random, trace, { initialVoters, preVote: config.preVote });
    const kept = this.#writes.slice(0, keptCount);
    this.stop();
    this.#writes = [];
    this.truths.push(new ReferenceHistory());
    const host = new SimMember({ config, scheduler, random, network, trace, truth: this.truth });
    this.#host = host;
    host.start();
    await this.#cluster.waitFor(() => (host.isPublished ? undefined : `${name} to start`));
    for (const number of kept) await this.write(number);
    for (let i = 0; i < addedCount; i++) await this.write();
    this.#port = new ClientPort(host, host.running!);
  }

  /** Creates a key, and overwrites one that all writes share. */
  async write(number: number = ++this.#writeCount): Promise<void> {
    const success = [op.put(`k/${number}`, ''), op.put('k/last', String(number))];
    if (this.#recordKey !== undefined) success.push(op.put(this.#recordKey, JSON.stringify({ number })));
    const { error } = await this.#cluster.requests.send(this.#host!, services.kv.methods.txn, { success });
    if (error !== undefined) throw new Error(`a write to ${this.#name} failed with ${error}`);
    this.#writes.push(number);
  }

  /** Raises or disarms the NOSPACE alarm. */
  async setFull(isFull: boolean): Promise<void> {
    const { ACTIVATE, DEACTIVATE } = AlarmRequestAlarmAction;
    const request = { action: isFull ? ACTIVATE : DEACTIVATE, alarm: AlarmType.NOSPACE, memberID: this.#host!.id! };
    const { error } = await this.#cluster.requests.send(this.#host!, services.maintenance.methods.alarm, request);
    if (error !== undefined) throw new Error(`changing an alarm of ${this.#name} failed with ${error}`);
  }

  stop(): void {
    this.#port = undefined;
    this.#host?.crash('process');
  }
}
