/**
 * Determines the membership of a stopped etcd cluster. Up to etcd 3.6, the raft configuration is
 * authoritative: the one in the latest snapshot file, plus later changes in the WAL. The store has
 * the names and URLs, but it may list removed members (after a restore by etcd 3.4, or
 * `--force-new-cluster`) and mark voters as learners.
 */

import { type Disk, joinPath, type MemberId } from '@quorate/base';
import { ConfChange, ConfChangeType, Reader, Snapshot } from '@quorate/proto';
import type { Checksum } from '@quorate/server';
import { type EtcdMember, parseMember } from '../restore/etcd-rows.ts';
import { type EtcdEntry, withFile } from './etcd-log.ts';

/** The raft configuration at a log index. */
export interface EtcdConfiguration {
  readonly index: number;
  readonly voters: readonly MemberId[];
  readonly learners: readonly MemberId[];
}

/** The configuration before the first entry. */
export const noConfiguration: EtcdConfiguration = { index: 0, voters: [], learners: [] };

/** Derives a configuration from the store's member list alone. */
export function configurationOf(members: readonly EtcdMember[], index: number): EtcdConfiguration {
  const idsOf = (isLearner: boolean): MemberId[] =>
    members.filter((member) => member.isLearner === isLearner).map(({ id }) => id);
  return { index, voters: idsOf(false), learners: idsOf(true) };
}

/**
 * Matches `term-index.snap`. A snapshot received from a leader keeps its data in a separate file.
 */
const namePattern = /^[0-9a-f]{16}-([0-9a-f]{16})\.snap$/;

interface SnapshotDirectory {
  readonly disk: Disk;
  readonly directory: string;
  readonly checksum: Checksum;
}

/**
 * Returns the configuration in the latest intact snapshot file with an index up to `last`, or
 * undefined if there is none.
 */
export async function newestConfiguration(
  { disk, directory, checksum }: SnapshotDirectory,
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

/** Parses a snapshot file: a message with a checksum (field 1) of the snapshot (field 2). */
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
    // The file is torn or corrupt. etcd skips such files too.
    return undefined;
  }
}

/** Tracks membership by replaying the configuration changes in the WAL. */
export class EtcdMembers {
  readonly #voters: Set<MemberId>;
  readonly #learners: Set<MemberId>;
  readonly #known: Map<MemberId, EtcdMember>;
  /** Index of the last entry applied to the store. */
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

  /** Returns the current members, sorted by ID. */
  list(): EtcdMember[] {
    const ids = [...this.#voters, ...this.#learners].sort((a, b) => (a < b ? -1 : 1));
    return ids.map((id) => {
      const known = this.#known.get(id) ?? { id, name: '', peerUrls: [] };
      return { ...known, isLearner: this.#learners.has(id) };
    });
  }

  /** Records a member's name and URLs. A promotion carries no URLs and is ignored. */
  #learn(id: MemberId, context: Buffer): void {
    const { name, peerUrls } = parseMember(id, context);
    const known = this.#known.get(id);
    if (peerUrls.length > 0) this.#known.set(id, { id, name: name || known?.name || '', peerUrls, isLearner: false });
  }
}
