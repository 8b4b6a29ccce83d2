/**
 * Changes the membership of a cluster under load while killing members with SIGKILL at random. At
 * the end, no acknowledged write may be lost, watchers must have received every event once and in
 * order, all members must be identical, and removed members must be unable to rejoin or raise the
 * term.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { SeededRandom } from '@quorate/base';
import type { KeyValue } from '@quorate/proto';
import { expect } from 'vitest';
import { type KvdProcess, waitFor } from '../servers/kvd-process.ts';
import { RoamingWatcher, RoamingWriters } from '../workloads/roaming-load.ts';
import { ChangingCluster } from './changing-cluster.ts';
import { keepsTerm, logsElections } from './steady-term.ts';

const writers = 8;
const watchers = 2;
/** Low log retention, so that new and restarted members receive snapshots. */
const flags = [
  '--snapshot-count',
  '300',
  '--snapshot-catchup-entries',
  '50',
  '--kept-log-bytes',
  '0',
  ...logsElections,
];

/** Drives the load, the membership changes and the kills of one run. */
export class MembershipScenario {
  readonly cluster: ChangingCluster;
  readonly writers: RoamingWriters;
  readonly watchers: readonly RoamingWatcher[];
  readonly removed: KvdProcess[] = [];
  kills = 0;
  readonly #random: SeededRandom;
  #added = 0;

  /** Starts a cluster of `size` members under load. Every member gets the `further` flags. */
  static async begin(size: number, further: readonly string[], seed: number): Promise<MembershipScenario> {
    const cluster = await ChangingCluster.start(size, [...flags, ...further]);
    const scenario = new MembershipScenario(cluster, new SeededRandom(seed));
    await scenario.writers.more(20 * size);
    return scenario;
  }

  private constructor(cluster: ChangingCluster, random: SeededRandom) {
    this.cluster = cluster;
    this.#random = random;
    const members = (): KvdProcess[] => [...cluster.members.values()];
    this.writers = new RoamingWriters(writers, members);
    this.watchers = Array.from({ length: watchers }, () => new RoamingWatcher(members));
  }

  /** Replaces every member with a new one. */
  async replaceAll(): Promise<void> {
    for (const name of [...this.cluster.members.keys()]) {
      await this.grow();
      await this.shrink(name);
    }
  }

  /** Resizes the cluster to each of `sizes` in turn, one member at a time. */
  async pass(sizes: readonly number[]): Promise<void> {
    for (const size of sizes) {
      while (this.cluster.members.size < size) await this.grow();
      while (this.cluster.members.size > size) await this.shrink(this.anyName());
    }
  }

  /** Adds a learner and promotes it once it has caught up. */
  async grow(): Promise<void> {
    const name = `n${++this.#added}`;
    await this.#step(async () => {
      const id = await this.cluster.add(name, { isLearner: true });
      await this.cluster.promote(id);
    });
    await this.cluster.member(name).healthy();
  }

  /** Removes a member and waits for it to exit, on its own or because it was killed. */
  async shrink(name: string): Promise<void> {
    const left = this.cluster.member(name);
    await this.#step(() => this.cluster.remove(name));
    await waitFor(`${name} to exit`, 30_000, async () => (left.running ? undefined : true));
    this.removed.push(left);
  }

  anyName(): string {
    const names = [...this.cluster.members.keys()];
    return names[this.#random.below(names.length)]!;
  }

  /** Statistics for the test log. */
  get counts(): Readonly<Record<string, number>> {
    const { writers, kills, removed } = this;
    return { kills, 'members removed': removed.length, 'acknowledged writes': writers.acked.size };
  }

  /** Stops the load and the cluster, whatever the outcome of the run. */
  async close(): Promise<void> {
    await this.writers.stop();
    await Promise.all(this.watchers.map((watcher) => watcher.stop()));
    await this.cluster.close();
  }

  /** Runs a membership change, usually while killing and restarting a member. */
  async #step(change: () => Promise<unknown>): Promise<void> {
    const disturbed = this.#random.below(3) > 0 ? this.#killRandomMember() : Promise.resolve();
    await Promise.all([change(), disturbed]);
    await this.writers.more(20);
  }

  async #killRandomMember(): Promise<void> {
    const beforeMs = this.#random.below(600);
    const downMs = this.#random.below(400);
    await pause(beforeMs);
    const victim = this.cluster.members.get(this.anyName());
    if (victim === undefined || !victim.running) return;
    this.kills++;
    await victim.kill('SIGKILL');
    await pause(downMs);
    this.cluster.startAgain(victim);
  }

  /** Checks the invariants at the end of the run. */
  async verify(): Promise<void> {
    const { cluster } = this;
    await this.writers.stop();
    await cluster.healthy();
    const states = await this.#states();
    const [first] = states;
    for (const { hash } of states) expect(hash).toBe(first!.hash);
    this.#checkWrites(first!.kvs);
    await this.#checkWatchers(first!.revision);
    await this.#checkRemoved();
  }

  async #states(): Promise<{ revision: number; kvs: KeyValue[]; hash: number }[]> {
    const { cluster } = this;
    const members = [...cluster.members.values()];
    const revision = await waitFor('all members at one revision', 30_000, async () => {
      const statuses = await Promise.all(members.map((member) => cluster.statusOf(member)));
      const [first, ...others] = statuses.map((status) => status.header!.revision);
      return others.every((other) => other === first) ? first : undefined;
    });
    return Promise.all(
      members.map((member) =>
        cluster.with(member, async (client) => {
          const { hash } = await client.hashKv(revision);
          return { revision, kvs: await client.everything(revision), hash };
        }),
      ),
    );
  }

  #checkWrites(kvs: readonly KeyValue[]): void {
    const stored = new Map(kvs.map((kv) => [kv.key.toString(), kv]));
    const lost = [...this.writers.acked].filter(([key, { value, revision }]) => {
      const kv = stored.get(key);
      return kv === undefined || kv.value.toString() !== value || kv.modRevision !== revision;
    });
    expect(lost).toEqual([]);
    const revisions = kvs.map((kv) => kv.modRevision);
    expect(new Set(revisions).size).toBe(revisions.length);
  }

  async #checkWatchers(revision: number): Promise<void> {
    for (const watcher of this.watchers) {
      await waitFor('a watcher to receive all events', 30_000, async () =>
        watcher.lastRevision >= revision ? true : undefined,
      );
      await watcher.stop();
      const revisions = watcher.events.map((event) => event.revision);
      expect(revisions).toEqual(Array.from({ length: revision - 1 }, (_, i) => i + 2));
      const reported = new Map(watcher.events.map((event) => [event.key, event.revision]));
      expect([...this.writers.acked].filter(([key, acked]) => reported.get(key) !== acked.revision)).toEqual([]);
    }
  }

  /** Restarts all removed members concurrently and checks that they are rejected. */
  async #checkRemoved(): Promise<void> {
    const { cluster, removed } = this;
    await keepsTerm(cluster, removed, async () => {
      for (const member of removed) member.start();
      expect(await Promise.all(removed.map((member) => member.exited()))).toEqual(removed.map(() => 1));
      for (const member of removed) expect(member.log()).toContain('permanently removed from the cluster');
      await cluster.with(await cluster.leader(), (client) => client.put('after', 'all'));
    });
  }
}
