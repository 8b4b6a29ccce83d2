/**
 * The invariants of a fleet that hold even while its history is forked. They rely only on what
 * stores and logs contain, wherever on a volume those are:
 *
 * - Two members with different committed histories never both apply the writes of one leader.
 * - Only the operator destroys the last copy of a write that its holder knew to be committed.
 * - After a restore, an intact replica stops only if some leader lacked a committed entry.
 */
import { MembershipStore } from '@quorate/apply';
import { buckets, type MemoryBackendFactory } from '@quorate/backend';
import { type MemberId, silentLogger } from '@quorate/base';
import { KeyValue, MessageType } from '@quorate/proto';
import { type Member, storeName, walDirectory } from '@quorate/server';
import { verifyWal } from '@quorate/wal';
import { getOrInsert } from '../../cluster/maps.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { Volume } from '../../cluster/volume.ts';
import type { Replica } from './replica.ts';

const pollMs = 500;
/** The keys that the applications write. Each has one writer, and is never deleted. */
const keyPattern = /(?:fleet|clone)\/\d+/g;

export class HistoryChecks {
  /** Whether the histories of two members may really differ, which is the only reason for an intact one to stop. */
  mayDiffer = false;
  readonly #cluster: SimCluster;
  readonly #replicas: readonly Replica[];
  /** The volumes that exist, including those that no replica uses, and the replicas that have used each. */
  readonly #volumes = new Map<Volume, Replica[]>();
  /** The writes that a store had durably applied during a fork, and the first replica that was seen with each. */
  readonly #committed = new Map<string, string>();
  /** The writes whose last dependable copy the operator has destroyed. */
  readonly #excused = new Set<string>();
  readonly #removed = new Set<MemberId>();
  /** The leaders and terms that have been seen since the last restore. */
  readonly #leaderships = new Set<string>();
  /** The highest index that has been sent, and so may be committed. */
  #highestIndex = 0;

  /** `replicas` is the live list of all replicas. */
  constructor(cluster: SimCluster, replicas: readonly Replica[]) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    cluster.network.onSent(({ type, from, term, index, entries }) => {
      if (type !== MessageType.MSG_APP) return;
      // A leader's first append follows its last entry.
      this.mayDiffer ||= index < this.#highestIndex && !this.#leaderships.has(`${from} ${term}`);
      this.#leaderships.add(`${from} ${term}`);
      this.#highestIndex = Math.max(this.#highestIndex, index + entries.length);
    });
  }

  /** Assumes one history until a leader lacks a committed entry. */
  awaitEvidence(): void {
    this.mayDiffer = false;
    this.#leaderships.clear();
  }

  created(replica: Replica): void {
    getOrInsert(this.#volumes, replica.spec.volume, () => []).push(replica);
  }

  /** Compares the members, and records what they have committed, for as long as the history is forked. */
  async watch(): Promise<void> {
    const { scheduler, network } = this.#cluster;
    for (; network.isForked; await scheduler.sleep(pollMs)) {
      scheduler.report(this.divergence());
      for (const { name, spec } of [...this.#replicas])
        for (const key of await appliedOn(spec.volume)) getOrInsert(this.#committed, key, () => name);
    }
  }

  /** Names two members that have applied the same write at the same index under one leader, but not the same before it. */
  divergence(): string | undefined {
    const seen = new Map<string, { readonly name: string; readonly contents: string }>();
    for (const { name, sim } of this.#replicas) {
      const member = sim.running;
      if (member?.isServing !== true || member.state.applyLoop.isWithinEntry) continue;
      for (const id of member.state.members.removedIds()) this.#removed.add(id);
      const records = recordsOf(member).sort((a, b) => b.modRevision - a.modRevision);
      const { leadership, appliedIndex } = member;
      if (leadership.leader === 0n || records.length === 0) continue;
      const contents = records.map(({ key, modRevision }) => `${key}@${modRevision}`).join();
      const position = [leadership.leader, sim.term, appliedIndex, records[0]!.key].join();
      const other = getOrInsert(seen, position, () => ({ name, contents }));
      if (other.contents !== contents)
        return `${name} and ${other.name} serve different histories under one leader, at index ${appliedIndex}`;
    }
    return undefined;
  }

  /** Records that the operator has deleted or overwritten a volume. */
  async destroyed(volume: Volume): Promise<void> {
    this.#volumes.delete(volume);
    if (this.#committed.size === 0 && !this.#cluster.network.isForked) return;
    const keys = await storedOn(volume);
    // A removed member may already have been told that this volume has its history.
    for (const [other, users] of [...this.#volumes]) {
      const id = users.findLast(({ sim }) => sim.id !== undefined)?.sim.id;
      if (id !== undefined && !this.#removed.has(id)) for (const key of await appliedOn(other)) keys.delete(key);
    }
    for (const key of keys) this.#excused.add(key);
  }

  /** Reports the committed writes that no volume has. Call it when no replica is moving its files. */
  async lostWrites(): Promise<string[]> {
    if (this.#committed.size === 0) return [];
    const kept = [this.#excused, ...(await Promise.all([...this.#volumes.keys()].map(storedOn)))];
    const lost = [...this.#committed].filter(([key]) => !kept.some((keys) => keys.has(key)));
    const [key, name] = lost[0] ?? [];
    return key ? [`the last copy of ${lost.length} committed writes was deleted, such as ${key} of ${name}`] : [];
  }
}

export function recordsOf({ state }: Member): KeyValue[] {
  const { rows } = state.store.read().range('\0', '\0', {});
  return rows.map((row) => KeyValue.decode(row));
}

/** Returns the writes that the live store of a volume has durably applied. */
export async function appliedOn({ backends }: Volume): Promise<Set<string>> {
  return new Set(await keysInStore(backends.durableCopy(), storeName));
}

/** Returns whether the store on a volume lists its own member. */
export async function listsOwnMember(volume: Volume): Promise<boolean> {
  const { disk, backends } = await volume.clone();
  const { metadata } = await verifyWal({ disk, directory: walDirectory, logger: silentLogger });
  const members = MembershipStore.open(await backends.open(storeName)).records();
  return members.some(({ id }) => id === metadata.memberId);
}

/** Returns the writes in any store or log on a volume. */
export async function storedOn(volume: Volume): Promise<Set<string>> {
  const { disk, backends } = await volume.clone();
  const found = await Promise.all(backends.names.map((name) => keysInStore(backends, name)));
  const files = [...disk.contents()];
  const directoryOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')));
  for (const directory of new Set(files.map(([path]) => directoryOf(path)))) {
    // A log that is corrupt or half moved still has its bytes.
    const parts = await verifyWal({ disk, directory, logger: silentLogger }).then(
      ({ entries }) => entries.map(({ data }) => data),
      () => files.filter(([path]) => directoryOf(path) === directory).map(([, bytes]) => bytes),
    );
    found.push(parts.flatMap(keysIn));
  }
  return new Set(found.flat());
}

async function keysInStore(backends: MemoryBackendFactory, name: string): Promise<string[]> {
  if (!(await backends.exists(name))) return [];
  return [...(await backends.open(name)).range(buckets.key, { from: '' })].flatMap(({ value }) => keysIn(value));
}

function keysIn(bytes: Buffer): string[] {
  return bytes.toString('latin1').match(keyPattern) ?? [];
}
