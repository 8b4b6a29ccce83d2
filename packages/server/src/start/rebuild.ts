/**
 * Rebuilds a corrupt store at startup (`--rebuild-store`). The log, term, vote and identity are
 * kept, so the member forgets no acknowledged entry or vote. Only state derived from the log is
 * replaced. Raft is not running yet, so the member neither votes, campaigns nor acknowledges entries.
 *
 * With a complete log, it is enough to move the store aside, because startup then replays the log.
 * Installing a peer's snapshot takes these steps:
 *
 * 1. Durably receive the snapshot into `db.next`. After a crash, it is discarded.
 * 2. Durably write the corruption marker. After a crash from here on, no startup uses the corrupt store.
 * 3. Move the corrupt store aside.
 * 4. Sync a snapshot record to the WAL, together with the sender's term if that is later.
 * 5. Rename `db.next` to `db`.
 * 6. Remove the marker.
 *
 * The snapshot must be part of the local log, or beyond its commit index. Later log entries are kept
 * and applied as usual. Entries that conflict with the snapshot were never committed. A peer whose history
 * conflicts with the log's is no source (docs/internals/histories.md).
 */
import { conflictsWith } from '@quorate/apply';
import { type ClusterId, CorruptionError, FatalError, formatId, type MemberId, nextTurn } from '@quorate/base';
import { ConfState, type LogHistory, type SnapshotMetadata } from '@quorate/proto';
import type { Wal, WalRecovery } from '@quorate/wal';
import { removeCorruptionMarker, writeCorruptionMarker } from '../common/corruption-marker.ts';
import { DivergedError, recoveryGuide } from '../common/data-faults.ts';
import { corruptStoreName, laterStoreName } from '../common/set-aside.ts';
import { StartError } from '../common/start-error.ts';
import type { MemberConfig } from '../config.ts';
import type { PeerIdentity, RemoteInfo } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import { Snapshotter, storeName } from '../snapshots/snapshotter.ts';
import { removeIndexFile } from '../state/index-file.ts';
import { historyOf, isOnlyMember, isOwnStore, removedMembers } from './evidence.ts';

/** Timeout for fetching cluster information from one peer. */
const responseTimeoutMs = 1_000;
/** How long to search for a peer with a usable snapshot, and the delay between attempts. */
const searchTimeoutMs = 30_000;
const searchPauseMs = 500;

const markerText = 'being rebuilt from the other members';
const unverifiedMessage = 'the WAL may lack entries or a vote that this member has acknowledged';

export interface RebuildOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly wal: Wal;
  readonly recovery: WalRecovery;
  /** The index that the corrupt store has applied, unless it is missing or unreadable. */
  readonly storedIndex: number | undefined;
}

/**
 * Replaces the store with a peer's snapshot, or has the log replayed if there is no peer to ask. Rejects
 * with StartError or DivergedError, leaving the store untouched, if neither is possible.
 */
export async function rebuildStore(parts: RebuildOptions): Promise<void> {
  const { config, runtime, wal, recovery } = parts;
  const { backends, clock, disk, checksum, crash, logger, meter, onFatal } = runtime;
  const { clusterId } = recovery.metadata;
  const { snapshot, hardState, entries } = recovery;
  const lastIndex = entries.at(-1)?.index ?? snapshot?.index ?? 0;
  const isOwn = await isOwnStore(recovery.metadata, runtime);
  // The index of another cluster's store says nothing about this log.
  const storedIndex = isOwn ? parts.storedIndex : undefined;
  const isLogVerified = storedIndex !== undefined && storedIndex <= lastIndex;
  const committed = entries.filter(({ index }) => index <= Math.max(hardState.commit, storedIndex ?? 0));
  const isAlone = isOnlyMember(recovery) && isOnlyMember({ ...recovery, entries: committed });
  const named = config.initialCluster.filter(({ name }) => name !== config.name).flatMap(({ peerUrls }) => peerUrls);
  // After --force-new-cluster, the settings may still name the former members, which have another history.
  const urls = isLogVerified && isAlone ? [] : named;
  if (urls.length === 0) assertReplayable({ ...parts, storedIndex }, lastIndex);
  if (!isLogVerified) logger.warn(unverifiedMessage, { storedIndex, lastIndex, advice: recoveryGuide });
  if (urls.length === 0) {
    const movedTo = await prepareReplay(runtime);
    logger.warn('moved the corrupt store aside; it will be rebuilt from the log', { movedTo });
    return;
  }
  // A lagging peer is enough if the log has all later entries.
  const floor = isLogVerified && snapshot ? snapshot.index : Math.max(snapshot?.index ?? 0, hardState.commit);
  const pause = (): Promise<void> => nextTurn(clock);
  const snapshotter = new Snapshotter({ backends, clusterId, checksum, crash, logger, clock, meter, pause, onFatal });
  const followerFloor = isLogVerified ? floor : Math.max(floor, storedIndex ?? 0);
  const history = await historyOf(recovery, isOwn ? runtime : undefined);
  const isReplayable = isLogVerified && snapshot === undefined;
  const received = await new Search(parts, urls, snapshotter, {
    floor,
    followerFloor,
    history,
    isReplayable,
  }).receive();
  const { index, term, confState } = received.metadata;
  await writeCorruptionMarker(disk, markerText);
  const damaged = await moveAside(runtime);
  // In its old term, the member would acknowledge the snapshot's entries to a deposed leader that lacks them.
  const newState = received.term > hardState.term ? { ...hardState, term: received.term, vote: 0n } : undefined;
  wal.append(newState, [], { index, term, confState: ConfState.encode(confState ?? ConfState.create()) });
  await wal.sync();
  crash.hit('snapshotAfterWalRecord');
  await snapshotter.swap(index);
  await removeCorruptionMarker(disk);
  logger.warn('rebuilt the store from another member', { index, damaged });
}

/**
 * Moves the store aside, so that the next startup replays the log, which must be complete. A crash
 * leaves either the corrupt store or none. Resolves with its new name, if there was a store.
 */
export async function prepareReplay(runtime: Runtime): Promise<string | undefined> {
  const movedTo = await moveAside(runtime);
  await removeCorruptionMarker(runtime.disk);
  return movedTo;
}

async function moveAside(runtime: Runtime): Promise<string | undefined> {
  const { backends } = runtime;
  await removeIndexFile(runtime);
  if (!(await backends.exists(storeName))) return undefined;
  const name = (await backends.exists(corruptStoreName)) ? laterStoreName : corruptStoreName;
  await backends.replace(storeName, name);
  return name;
}

function assertReplayable({ recovery, storedIndex = 0 }: RebuildOptions, lastIndex: number): void {
  if (recovery.snapshot === undefined && storedIndex <= lastIndex) return;
  const problem =
    recovery.snapshot === undefined
      ? `it ends at index ${lastIndex}, before the store's index ${storedIndex}`
      : 'it is compacted';
  throw new StartError(
    `--rebuild-store: the WAL cannot be replayed, because ${problem}, and the cluster has no other member, or ` +
      `--initial-cluster names no other member to copy a snapshot from; ${recoveryGuide}`,
  );
}

/** What a search needs to know about the local log. */
interface LocalLog {
  readonly history: LogHistory;
  /** Whether it is complete and verified. */
  readonly isReplayable: boolean;
  /** The lowest acceptable index of a snapshot. */
  readonly floor: number;
  /** Unlike a leader, a follower may lack committed entries that only the corrupt store knows of. */
  readonly followerFloor: number;
}

interface Candidate {
  readonly url: string;
  readonly info: RemoteInfo;
}

interface Received {
  readonly metadata: SnapshotMetadata;
  /** The latest term that the sender is known to have reached. */
  readonly term: number;
}

/** Finds a peer with a usable snapshot and receives it. */
class Search {
  readonly #parts: RebuildOptions;
  readonly #urls: Set<string>;
  readonly #snapshotter: Snapshotter;
  readonly #log: LocalLog;
  /** A former member may have gone on with another history. */
  readonly #removed: ReadonlySet<MemberId>;
  /** The removed members that have responded, by URL. */
  readonly #skipped = new Map<string, MemberId>();
  /** The members whose history conflicts with the local one, by URL. */
  readonly #forked = new Map<string, MemberId>();

  constructor(parts: RebuildOptions, urls: readonly string[], snapshotter: Snapshotter, log: LocalLog) {
    this.#parts = parts;
    this.#urls = new Set(urls);
    this.#snapshotter = snapshotter;
    this.#log = log;
    this.#removed = removedMembers(parts.recovery);
  }

  async receive(): Promise<Received> {
    const { clock } = this.#parts.runtime;
    const deadlineMs = clock.nowMs() + searchTimeoutMs;
    for (;;) {
      for (const candidate of await this.#candidates()) {
        const received = await this.#receiveFrom(candidate);
        if (received !== undefined) return received;
      }
      if (clock.nowMs() >= deadlineMs || this.#forked.size === this.#urls.size) {
        throw this.#forked.size > 0 ? this.#divergedError() : this.#noSnapshotError();
      }
      await new Promise<void>((resolve) => void clock.after(searchPauseMs, resolve));
    }
  }

  /** Returns the peers that are sufficiently caught up: the leader first, then by applied index. */
  async #candidates(): Promise<Candidate[]> {
    const { clusterId, memberId } = this.#parts.recovery.metadata;
    const { floor, followerFloor } = this.#log;
    const urls = [...this.#urls].filter((url) => !this.#forked.has(url));
    const responses = (await Promise.all(urls.map((url) => this.#probe(url)))).filter((one) => one !== undefined);
    for (const { url, info } of responses) if (this.#removed.has(info.memberId)) this.#skipped.set(url, info.memberId);
    const known = responses.filter(({ info }) => !this.#removed.has(info.memberId));
    for (const { info } of known) this.#learn(info, clusterId);
    const rank = ({ info }: Candidate): number => (info.leader === info.memberId ? Infinity : info.appliedIndex);
    return known
      .filter(({ info }) => info.clusterId === clusterId && info.memberId !== memberId)
      .filter(({ info }) => info.appliedIndex >= (info.leader === info.memberId ? floor : followerFloor))
      .sort((a, b) => rank(b) - rank(a));
  }

  /** Adds the members that a peer reports, because the configured list may be outdated. */
  #learn(info: RemoteInfo, clusterId: ClusterId): void {
    if (info.clusterId !== clusterId) return;
    const { memberId } = this.#parts.recovery.metadata;
    for (const { id, peerUrls } of info.members) {
      if (id !== memberId) for (const url of peerUrls) this.#urls.add(url);
    }
  }

  #probe(url: string): Promise<Candidate | undefined> {
    const { peers, logger } = this.#parts.runtime;
    return peers.fetchInfo(url, responseTimeoutMs).then(
      (info) => ({ url, info }),
      (error: unknown) => {
        logger.debug('failed to fetch cluster information from a member', { url, reason: String(error) });
        return undefined;
      },
    );
  }

  async #receiveFrom({ url, info }: Candidate): Promise<Received | undefined> {
    const { runtime, recovery } = this.#parts;
    const own: PeerIdentity = recovery.metadata;
    try {
      const { message, chunks } = await runtime.peers.fetchState(url, { own, peer: info.memberId });
      const metadata = message.snapshot?.metadata;
      // The sender's history has only applied entries, so a deposed or lagging sender causes no conflict.
      const isForked = message.history !== undefined && conflictsWith(this.#log.history, message.history);
      if (isForked) this.#forked.set(url, info.memberId);
      if (isForked || metadata === undefined || !this.#fitsLog(metadata)) {
        // Leaving the loop closes the stream, which releases the sender's view of its store.
        for await (const _ of chunks) break;
        throw new Error(
          isForked ? 'its history conflicts with the local log' : 'its snapshot does not fit the local log',
        );
      }
      await this.#snapshotter.receive(message, chunks, () => Promise.resolve(true));
      // A sender whose store 0.12.0 has rebuilt can have a term below that of its log.
      return { metadata, term: Math.max(message.term, metadata.term) };
    } catch (error) {
      // A local disk error is fatal. A corrupt stream only disqualifies that peer.
      if (error instanceof FatalError && !(error instanceof CorruptionError)) throw error;
      runtime.logger.warn('failed to copy a snapshot from a member', {
        from: formatId(info.memberId),
        url,
        reason: String(error),
      });
      return undefined;
    }
  }

  /** Whether installing the snapshot keeps every committed entry. */
  #fitsLog({ index, term }: SnapshotMetadata): boolean {
    const { hardState, snapshot, entries } = this.#parts.recovery;
    if (index < this.#log.floor) return false;
    const own = index === snapshot?.index ? snapshot : entries.find((entry) => entry.index === index);
    return index > hardState.commit || own?.term === term;
  }

  #divergedError(): DivergedError {
    const { commitIndex, lastIndex } = this.#log.history;
    const peers = [...new Set(this.#forked.values())].map(formatId).join(' ');
    return new DivergedError({ peers, committed: commitIndex, last: lastIndex });
  }

  #noSnapshotError(): StartError {
    const { followerFloor, isReplayable } = this.#log;
    const skipped = [...this.#skipped].map(([url, id]) => `${formatId(id)} at ${url}`).join(', ');
    const removed = skipped === '' ? '' : ` (skipped as removed from the cluster: ${skipped})`;
    const start = this.#skipped.size < this.#urls.size ? 'start the other members first, or ' : '';
    const otherwise = isReplayable
      ? 'The WAL is complete, so the procedure "Replay the WAL" needs no other member:'
      : 'If no member has an intact store,';
    return new StartError(
      `--rebuild-store: no member at ${[...this.#urls].join(', ')} provided a snapshot at index ${followerFloor} or ` +
        `later${removed}; ${start}add running members to --initial-cluster. The store was not changed. ` +
        `${otherwise} ${recoveryGuide}`,
    );
  }
}
