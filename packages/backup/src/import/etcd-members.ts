/**
 * Finds out who the members of a stopped cluster of etcd are, for `import`. Up to etcd 3.6 raft's
 * configuration says so: that of the newest snapshot file, and the changes in the log behind it.
 * The store has their names and URLs, but may still list members that are gone (after a restore by
 * etcd 3.4, or `--force-new-cluster`), and call voters learners.
 */

import { type Disk, joinPath, type MemberId } from '@quorate/base';
import { ConfChange, ConfChangeType, Reader, Snapshot } from '@quorate/proto';
import type { Checksum } from '@quorate/server';
import { type EtcdEntry, withFile } from './etcd-log.ts';

/** A member as etcd's store lists it. */
export interface EtcdMember {
  readonly id: MemberId;
  /** Empty for one that was not started yet. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  /** Has no vote. */
  readonly isLearner: boolean;
}

/** The members in raft's configuration at an index of the log. */
export interface EtcdConfiguration {
  readonly index: number;
  readonly voters: readonly MemberId[];
  readonly learners: readonly MemberId[];
}

/** The configuration before the first entry. */
export const noConfiguration: EtcdConfiguration = { index: 0, voters: [], learners: [] };

/** What the store alone says. */
export function configurationOf(members: readonly EtcdMember[], index: number): EtcdConfiguration {
  const idsOf = (isLearner: boolean): MemberId[] =>
    members.filter((member) => member.isLearner === isLearner).map(({ id }) => id);
  return { index, voters: idsOf(false), learners: idsOf(true) };
}

/** Term and index; those that a leader sends have the state in a file of their own beside them. */
const namePattern = /^[0-9a-f]{16}-([0-9a-f]{16})\.snap$/;

interface SnapshotPlace {
  readonly disk: Disk;
  readonly directory: string;
  readonly checksum: Checksum;
}

/**
 * The configuration in the newest snapshot file of an index up to `last`; undefined when there is
 * none that is whole.
 */
export async function newestConfiguration(
  { disk, directory, checksum }: SnapshotPlace,
  last: number,
): Promise<EtcdConfiguration | undefined> {
  const indexOf = (name: string): number => Number.parseInt(namePattern.exec(name)?.[1] ?? '', 16);
  const names = (await disk.list(directory)).filter((name) => indexOf(name) <= last);
  for (const name of names.sort((a, b) => indexOf(b) - indexOf(a))) {
    const path = joinPath(directory, name);
    const bytes = await withFile(disk, path, async (file) => file.read(0, await file.size()));
    const found = configurationIn(bytes, checksum);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** The file is a message of a checksum (1) and the snapshot (2) that it is of. */
function configurationIn(bytes: Buffer, checksum: Checksum): EtcdConfiguration | undefined {
  const reader = new Reader(bytes);
  let expected = 0;
  let snapshot: Buffer = Buffer.alloc(0);
  try {
    while (reader.pos < bytes.length) {
      const tag = reader.tag();
      if (tag === 8) expected = reader.uint32();
      else if (tag === 18) snapshot = reader.bytes();
      else reader.skip(tag);
    }
    if (checksum(snapshot, 0) >>> 0 !== expected) return undefined;
    const { confState, index = 0 } = Snapshot.decode(snapshot).metadata ?? {};
    return confState === undefined ? undefined : { index, voters: confState.voters, learners: confState.learners };
  } catch {
    // Half written, or damaged: etcd passes over it, too.
    return undefined;
  }
}

/** Follows the changes of members in the log. */
export class EtcdMembers {
  readonly #voters: Set<MemberId>;
  readonly #learners: Set<MemberId>;
  readonly #known: Map<MemberId, EtcdMember>;
  /** Index of the last entry that the store has. */
  readonly #storedIndex: number;

  constructor(configuration: EtcdConfiguration, stored: readonly EtcdMember[], storedIndex: number) {
    this.#voters = new Set(configuration.voters);
    this.#learners = new Set(configuration.learners);
    this.#known = new Map(stored.map((member) => [member.id, member]));
    this.#storedIndex = storedIndex;
  }

  apply({ index, data }: EtcdEntry): void {
    const { type, nodeId, context } = ConfChange.decode(data);
    if (type !== ConfChangeType.CONF_CHANGE_UPDATE_NODE) {
      this.#voters.delete(nodeId);
      this.#learners.delete(nodeId);
    }
    if (type === ConfChangeType.CONF_CHANGE_ADD_NODE) this.#voters.add(nodeId);
    if (type === ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE) this.#learners.add(nodeId);
    if (index > this.#storedIndex && context.length > 0) this.#learn(nodeId, context);
  }

  /** Those that there are now, by id. */
  list(): EtcdMember[] {
    const ids = [...this.#voters, ...this.#learners].sort((a, b) => (a < b ? -1 : 1));
    return ids.map((id) => {
      const known = this.#known.get(id) ?? { id, name: '', peerUrls: [] };
      return { ...known, isLearner: this.#learners.has(id) };
    });
  }

  /** A promotion names no URLs. */
  #learn(id: MemberId, context: Buffer): void {
    const { name, peerUrls } = parseMember(id, context);
    const known = this.#known.get(id);
    if (peerUrls.length > 0) this.#known.set(id, { id, name: name || known?.name || '', peerUrls, isLearner: false });
  }
}

/** A member in JSON. Its id is given apart: JSON.parse would round it. Throws what that throws. */
export function parseMember(id: MemberId, json: Buffer): EtcdMember {
  const { name, peerURLs, isLearner } = JSON.parse(json.toString()) as Readonly<Record<string, unknown>>;
  const peerUrls = ((peerURLs ?? []) as unknown[]).map(String);
  return { id, name: String(name ?? ''), peerUrls, isLearner: isLearner === true };
}
