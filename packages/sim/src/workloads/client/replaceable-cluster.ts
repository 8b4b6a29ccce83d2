/**
 * A cluster of one member, separate from the seed's cluster, that can be wiped or restored. Each
 * replacement has the same ID and address, and reuses the revisions of its predecessor.
 */
import type { Random } from '@quorate/base';
import { op } from '@quorate/client';
import { services } from '@quorate/proto';
import { initialMemberIds, type MemberConfig } from '@quorate/server';
import { ClientPort } from '../../apps/client-port.ts';
import type { AppNetwork } from '../../apps/sim-app.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { SimMember } from '../../cluster/sim-member.ts';
import { SimNetwork } from '../../cluster/sim-network.ts';
import { Truth } from '../../cluster/truth.ts';
import type { Scheduler } from '../../scheduler.ts';

const name = 'replaceable';

export class ReplaceableCluster implements AppNetwork {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly delayMs: () => number;
  /** The history of each incarnation, oldest first. */
  readonly truths: Truth[] = [];
  readonly #cluster: SimCluster;
  #host: SimMember | undefined;
  #port: ClientPort | undefined;
  /** The number of each write in the current history. All writes are distinct. */
  #writes: number[] = [];
  #writeCount = 0;

  constructor(cluster: SimCluster, random: Random) {
    this.#cluster = cluster;
    this.scheduler = cluster.scheduler;
    this.random = random;
    this.delayMs = appsOf(cluster).delayMs;
  }

  get truth(): Truth {
    return this.truths.at(-1)!;
  }

  /** Number of writes in the current history. */
  get length(): number {
    return this.#writes.length;
  }

  endpoints(): string[] {
    return [`http://${name}:2379`];
  }

  portOf(): ClientPort | undefined {
    return this.#port;
  }

  /**
   * Replaces the cluster with one that has its first `keptCount` writes, and gets `addedCount` new
   * ones before clients can reach it.
   */
  async replace(keptCount: number, addedCount: number): Promise<void> {
    const { scheduler, random } = this;
    const { trace } = this.#cluster;
    const config: MemberConfig = {
      ...this.#cluster.config,
      name,
      initialCluster: [{ name, peerUrls: [`http://${name}:2380`] }],
      advertiseClientUrls: this.endpoints(),
      autoCompaction: undefined,
    };
    const initialVoters = [...initialMemberIds(config).values()];
    const network = new SimNetwork(scheduler, random, trace, { initialVoters, preVote: config.preVote });
    const kept = this.#writes.slice(0, keptCount);
    this.stop();
    this.#writes = [];
    this.truths.push(new Truth());
    const host = new SimMember({ config, scheduler, random, network, trace, truth: this.truth });
    this.#host = host;
    host.start();
    await this.#cluster.waitFor(() => (host.isPublished ? undefined : 'the replaced cluster to start'));
    for (const number of kept) await this.write(number);
    for (let i = 0; i < addedCount; i++) await this.write();
    this.#port = new ClientPort(host, host.running!);
  }

  /** Creates a key, and overwrites one that all writes share. */
  async write(number: number = ++this.#writeCount): Promise<void> {
    const success = [op.put(`k/${number}`, ''), op.put('k/last', String(number))];
    const { error } = await this.#cluster.requests.send(this.#host!, services.kv.methods.txn, { success });
    if (error !== undefined) throw new Error(`a write to the replaced cluster failed with ${error}`);
    this.#writes.push(number);
  }

  stop(): void {
    this.#port = undefined;
    this.#host?.crash('process');
  }
}
