/**
 * Detects inconsistent data by comparing hashes across members (`--initial-corrupt-check`,
 * `--corrupt-check-time`). A mismatch raises the CORRUPT alarm, through the log, for the divergent
 * member. As in etcd, the whole cluster then rejects writes until an operator disarms the alarm,
 * because the divergent member cannot tell that its data is wrong. Corruption that a member detects
 * in its own store is handled by corruption-marker.ts instead.
 */

import { areForked } from '@quorate/apply';
import { formatId, type MemberId, type Timer } from '@quorate/base';
import type { HashResult } from '@quorate/mvcc';
import {
  AlarmRequest,
  AlarmRequestAlarmAction,
  AlarmType,
  InternalRaftRequest,
  KvError,
  type LogHistory,
} from '@quorate/proto';
import { StartError } from '../common/start-error.ts';
import type { MemberConfig } from '../config.ts';
import type { Leadership } from '../consensus/leadership.ts';
import type { ReadIndex } from '../consensus/read-index.ts';
import type { FeatureGate } from '../membership/feature-gate.ts';
import type { HashQuery } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import { compareCompactionHashes, differing, findCorruptMember, type PeerHash } from './corruption-verdict.ts';

/** Timeout for fetching one member's hash. */
const hashTimeoutMs = 60_000;

export interface CorruptionMonitorOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly memberId: MemberId;
  readonly leadership: Leadership;
  readonly reads: ReadIndex;
  readonly live: LiveState;
  readonly features: FeatureGate;
}

interface FetchedHash extends PeerHash {
  readonly history?: LogHistory | undefined;
}

export class CorruptionMonitor {
  readonly #options: CorruptionMonitorOptions;
  readonly #timers = new Map<string, Timer>();
  #stopped = false;
  /** Latest compaction revision whose hash matched on all members. */
  #agreedRevision = 0;

  constructor(options: CorruptionMonitorOptions) {
    this.#options = options;
  }

  /** Schedules the periodic checks that are enabled in the configuration. */
  start(): void {
    const { corruptCheckMs, compactHashCheck, compactHashCheckMs } = this.#options.config;
    if (corruptCheckMs > 0) this.#every('periodic', corruptCheckMs, () => this.checkNow());
    if (compactHashCheck) this.#every('compaction', compactHashCheckMs, () => this.checkCompactions());
  }

  stop(): void {
    this.#stopped = true;
    for (const timer of this.#timers.values()) timer.cancel();
  }

  /**
   * Compares this member's hash with its peers' before it serves clients. Ignores peers that are
   * unreachable, lagging or at a different compact revision. Rejects with StartError on a mismatch.
   */
  async checkBeforeServing(): Promise<void> {
    const { logger } = this.#options.runtime;
    const own = await this.#options.live.state.store.hashKv(0);
    const fetched = await this.#fetchHashes(
      { revision: own.hashRevision, ofCompaction: false },
      this.#options.config.electionMs * 2,
    );
    const peers = this.#withoutForks(fetched);
    const wrong = differing(own, peers);
    const answers = peers.filter(({ found }) => found !== undefined).length;
    logger.info('compared the KV hash with other members', { revision: own.hashRevision, answers, of: peers.length });
    if (wrong.length === 0) return;
    throw new StartError(
      `${this.#options.config.name} found data inconsistency with peers: at revision ${own.hashRevision} its hash differs from that of ` +
        `${wrong.map(formatId).join(', ')}. Compare all members with "kvctl endpoint hashkv --cluster". If this member is the one that ` +
        'differs, start it once with --rebuild-store=yes',
    );
  }

  /** Runs one periodic check. Rejects if this member is not the leader. */
  async checkNow(): Promise<void> {
    const { memberId } = this.#options;
    const { state } = this.#options.live;
    const before = await state.store.hashKv(0);
    const peers = await this.#fetchHashes({ revision: before.hashRevision, ofCompaction: false }, hashTimeoutMs);
    await this.#confirmLead();
    const after = await this.#options.live.state.store.hashKv(0);
    // Until a new leader has applied its first entry, a member on a fork may only seem to be ahead.
    const wrong = findCorruptMember({ member: memberId, before, after }, this.#withoutForks(peers));
    if (wrong !== undefined) await this.#alarm(wrong, before);
  }

  /** Compares the hashes of compactions that are not verified yet, newest first. */
  async checkCompactions(): Promise<void> {
    const hashes = this.#options.live.state.compactionHashes;
    for (const revision of hashes?.revisions() ?? []) {
      const hash = hashes?.get(revision);
      if (hash === undefined || revision <= this.#agreedRevision) continue;
      const peers = this.#withoutForks(await this.#fetchHashes({ revision, ofCompaction: true }, hashTimeoutMs));
      const { agreed, wrong } = compareCompactionHashes({ member: this.#options.memberId, hash }, peers);
      for (const member of wrong) await this.#alarm(member, hash);
      if (agreed) this.#agreedRevision = revision;
      if (agreed || wrong.length > 0) return;
    }
  }

  /** Runs `check` periodically while this member is the leader. Runs never overlap. */
  #every(name: string, intervalMs: number, check: () => Promise<void>): void {
    if (this.#stopped) return;
    const { clock, logger } = this.#options.runtime;
    const timer = clock.after(intervalMs, () => {
      const { leadership } = this.#options;
      const { isServing } = this.#options.live;
      const checked = leadership.isLeader && isServing ? check() : Promise.resolve();
      checked
        .catch((error: unknown) => {
          // The store reports local corruption itself. Any other error only makes this check
          // inconclusive.
          logger.warn('corruption check failed to complete', { check: name, reason: String(error) });
        })
        .finally(() => this.#every(name, intervalMs, check));
    });
    this.#timers.set(name, timer);
  }

  #fetchHashes(request: HashQuery, timeoutMs: number): Promise<FetchedHash[]> {
    const { memberId } = this.#options;
    const { state } = this.#options.live;
    const others = state.members.list().filter((member) => member.id !== memberId);
    return Promise.all(others.map(({ id }) => this.#fetchHash(id, request, timeoutMs)));
  }

  async #fetchHash(member: MemberId, request: HashQuery, timeoutMs: number): Promise<FetchedHash> {
    const { peers, logger } = this.#options.runtime;
    try {
      const { error, history, ...found } = await peers.fetchHash(member, request, timeoutMs);
      if (error !== '') throw new Error(error);
      return { member, found, history };
    } catch (error) {
      logger.warn('failed to fetch the hash of a member', {
        member: formatId(member),
        revision: request.revision,
        reason: String(error),
      });
      return { member, found: undefined };
    }
  }

  /** Ignores members on a fork. Neither store is corrupt, and the one whose history the leader lacks stops. */
  #withoutForks(peers: readonly FetchedHash[]): PeerHash[] {
    const { live, runtime } = this.#options;
    return peers.map(({ member, found, history }) => {
      if (!areForked(live.appliedHistory, history)) return { member, found };
      runtime.logger.warn('ignored the hash of a member whose log has another history', { member: formatId(member) });
      return { member, found: undefined };
    });
  }

  /**
   * Confirms leadership with a quorum. A deposed leader would otherwise flag its successor as
   * corrupt for being ahead.
   */
  #confirmLead(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#options.reads.confirm((error) => {
        if (error !== undefined) reject(error);
        else if (this.#options.leadership.isLeader) resolve();
        else reject(new KvError('notLeader'));
      });
    });
  }

  async #alarm(member: MemberId, at: HashResult): Promise<void> {
    const { runtime } = this.#options;
    const { state } = this.#options.live;
    if (state.alarms.has(member, AlarmType.CORRUPT)) return;
    runtime.logger.error('found data inconsistency between members; raising the CORRUPT alarm', {
      member: formatId(member),
      revision: at.hashRevision,
      compactRevision: at.compactRevision,
    });
    const alarm = AlarmRequest.create({
      action: AlarmRequestAlarmAction.ACTIVATE,
      memberID: member,
      alarm: AlarmType.CORRUPT,
    });
    const outcome = await this.#options.features.propose(InternalRaftRequest.create({ alarm }));
    if (outcome instanceof KvError) throw outcome;
  }
}
