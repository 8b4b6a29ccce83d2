/**
 * Crashes that end a seed, once the cluster has converged. They need no luck with timing, so they
 * test recovery in every seed, on whatever state its faults have left behind.
 */
import type { Random } from '@quorate/base';
import { services } from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import { assertNoViolations, type SimCluster } from '../cluster/sim-cluster.ts';
import { crashWithCorruptLog } from '../faults/data-faults.ts';

const { put, deleteRange, compact } = services.kv.methods;
const corruptBitCount = 6;

export class RecoveryDrills {
  readonly #cluster: SimCluster;
  readonly #random: Random;
  #keyCount = 0;

  constructor(cluster: SimCluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
  }

  /**
   * Restarts all members, or only one, which must then match those that kept their state in memory.
   * A power failure discards unsynced files, and a process crash leaves stale ones behind.
   */
  async restart(): Promise<void> {
    const [cluster, random] = [this.#cluster, this.#random];
    const kind = pick(random, ['power', 'process'] as const);
    const one = chance(random, 50) ? pick(random, cluster.members) : undefined;
    cluster.trace.addFault(
      `${one?.name ?? 'every member'} ${kind === 'power' ? 'loses power' : 'crashes'} and restarts`,
    );
    for (const member of one === undefined ? cluster.members : [one]) member.crash(kind);
    await cluster.converge();
  }

  /**
   * Alternates changes and restarts. A second restart recovers from the files that the first
   * recovery wrote or kept.
   */
  async changeAndRestart(): Promise<void> {
    const random = this.#random;
    for (let rounds = pick(random, [1, 2, 2]); rounds > 0; rounds--) {
      for (let steps = random.below(4); steps > 0; steps--) await this.#changeKeys();
      if (chance(random, 75)) await this.#compact();
      await this.restart();
      // A recovered member soon saves files, which the next round makes stale.
      if (rounds > 1 && chance(random, 75)) await this.#cluster.scheduler.sleep(500);
    }
  }

  /**
   * Crashes a member right after some writes, and tries to start it with one corrupt bit after
   * another. It runs last, so the member need not recover.
   */
  async corruptLog(): Promise<void> {
    const [cluster, random] = [this.#cluster, this.#random];
    const victim = pick(random, cluster.members);
    for (let writes = random.below(10); writes > 0; writes--)
      await cluster.requests.send(victim, put, keyOf(this.#keyCount++));
    for (let i = 0; i < corruptBitCount; i++) {
      const { where, repair } = crashWithCorruptLog(cluster, victim, random);
      cluster.trace.addFault(`${victim.name} starts while ${where} is corrupt`);
      const { crashCount } = victim;
      victim.start();
      await cluster.waitFor(() => (victim.crashCount > crashCount ? undefined : `${victim.name} to refuse to start`));
      repair();
      // The repair is a write, which must finish first.
      await cluster.scheduler.sleep(0);
    }
  }

  /** Deletes some earlier keys and creates new ones, and then leaves time for background work. */
  async #changeKeys(): Promise<void> {
    const [cluster, random] = [this.#cluster, this.#random];
    const leader = await cluster.converge();
    const deleted = Array.from({ length: this.#keyCount }, (_, i) => i).filter(() => chance(random, 50));
    const created = Array.from({ length: logUniform(random, 1, 8) }, () => this.#keyCount++);
    await Promise.all([
      ...deleted.map((i) => cluster.requests.send(leader, deleteRange, keyOf(i))),
      ...created.map((i) => cluster.requests.send(leader, put, keyOf(i))),
    ]);
    await cluster.scheduler.sleep(random.below(300));
  }

  /** Compacts all history, so that a restart cannot rely on it. */
  async #compact(): Promise<void> {
    const { requests, trace, truth } = this.#cluster;
    const leader = await this.#cluster.converge();
    const revision = truth.lastRevision;
    trace.addFault(`${leader.name} is asked to compact at revision ${revision}`);
    await requests.send(leader, compact, { revision, physical: true });
    if (chance(this.#random, 70)) assertNoViolations(await this.#cluster.compareReplicas());
  }
}

function keyOf(i: number): { readonly key: Buffer } {
  return { key: Buffer.from(`drill/${i}`) };
}
