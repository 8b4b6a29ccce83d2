/**
 * Compacts old revisions when they take too much space; how much is too much:
 * `quota/src/history-limit.ts`. The leader forgets the oldest history as soon as there is more than
 * its limit, and half of it when the quota is nearly used up. Any member asks for more when writes
 * wait for room. What goes into the log is the compaction that a client could ask for.
 *
 * Watches that lag and reads of old revisions hold up the limit, but not for ever: see {@link
 * patience}.
 */

import type { ApplyResult } from '@quorate/apply';
import type { Store } from '@quorate/mvcc';
import { CompactionRequest, InternalRaftRequest, KvError } from '@quorate/proto';
import { excessOf, type History, type HistoryLimit, multipleOf, type Quota } from '@quorate/quota';
import type { MemberConfig } from '../config.ts';
import type { Leadership } from '../consensus/leadership.ts';
import type { Runtime } from '../runtime.ts';
import type { HistoryReaders } from './history-readers.ts';
import { keepsAllHistory } from './legacy-history.ts';
import type { LiveState } from './live-state.ts';

export interface HistoryCompactorOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly leadership: Leadership;
  readonly live: LiveState;
  readonly quota: Quota;
  readonly readers: HistoryReaders;
  readonly propose: (request: InternalRaftRequest, done: (outcome: ApplyResult | KvError) => void) => void;
  /** Called when rows are gone. */
  readonly onRoom: () => void;
}

/** Part of the quota that history takes at most, where it has a limit of its own. */
const historyFraction = 0.25;
/** So many times the limit, readers of history lose it. */
const patience = 5;
/** So many times the limit, compaction makes no pauses. */
const haste = 1.5;
/** Part of the quota that history must take for half of it to be worth a compaction. */
const worthFraction = 0.1;
/**
 * How long a compaction makes no pauses after writes waited for it, and the pause after a failure.
 */
const urgentMs = 1_000;
const retryMs = 1_000;

export class HistoryCompactor {
  readonly #options: HistoryCompactorOptions;
  /** Undefined: history is limited by the quota alone. */
  readonly #limit: HistoryLimit | undefined;
  #isProposing = false;
  #hasFailed = false;
  #pausedUntilMs = 0;
  #urgentUntilMs = 0;

  constructor(options: HistoryCompactorOptions) {
    this.#options = options;
    this.#limit = historyLimitOf(options.config, options.quota);
  }

  /** Looks at the history; cheap enough for every tick. */
  check(): void {
    const { runtime, leadership, live, quota } = this.#options;
    if (!live.isServing) return;
    const { store, backend } = live.state;
    const keepsAll = keepsAllHistory(this.#options);
    const limit = keepsAll ? undefined : this.#limit;
    const history = historyOf(store);
    const isUrgent = runtime.clock.nowMs() < this.#urgentUntilMs;
    store.expediteCompaction(isUrgent || (limit !== undefined && excessOf(history, multipleOf(limit, haste)) > 0));
    if (keepsAll || !leadership.isLeader || this.#isBusy(store)) return;
    const hasRoom = quota.hasHeadroom(backend.sizeInUseBytes());
    const count = this.#excess(history, hasRoom);
    if (count > 0) this.#compact(store, Math.min(store.revisionOfHistory(count), this.#keptFor(history, hasRoom)));
  }

  /**
   * Writes wait for room: forgets half of the history, or all when that is not much. False when
   * there is nothing to forget.
   */
  makeRoom(): boolean {
    const { config, runtime, live } = this.#options;
    if (!live.isServing || !config.compactOnNoSpace) return false;
    const { store } = live.state;
    if (!this.#isBusy(store)) {
      const history = historyOf(store);
      if (history.count === 0 || store.compactRevision >= store.currentRevision) return false;
      const count = this.#isMuch(history) ? Math.ceil(history.count / 2) : history.count;
      this.#compact(store, Math.max(store.revisionOfHistory(count), store.compactRevision + 1));
    }
    this.#urgentUntilMs = runtime.clock.nowMs() + urgentMs;
    store.expediteCompaction(true);
    return true;
  }

  /** Whether a compaction is under way, or one failed a moment ago. */
  #isBusy(store: Store): boolean {
    return this.#isProposing || store.isCompacting || this.#options.runtime.clock.nowMs() < this.#pausedUntilMs;
  }

  /** How many versions have to go now. */
  #excess(history: History, hasRoom: boolean): number {
    const count = this.#limit === undefined ? 0 : excessOf(history, this.#limit);
    if (count > 0 || hasRoom || !this.#options.config.compactOnNoSpace || !this.#isMuch(history)) return count;
    return Math.ceil(history.count / 2);
  }

  #isMuch({ sizeBytes }: History): boolean {
    return sizeBytes > worthFraction * this.#options.quota.limitBytes;
  }

  /** The revision that readers of history still need, as long as there is room for it. */
  #keptFor(history: History, hasRoom: boolean): number {
    const limit = this.#limit;
    const isBearable = hasRoom && limit !== undefined && excessOf(history, multipleOf(limit, patience)) === 0;
    return (isBearable ? this.#options.readers.oldest() : undefined) ?? Number.POSITIVE_INFINITY;
  }

  #compact(store: Store, revision: number): void {
    if (revision <= store.compactRevision) return;
    const { runtime, onRoom, propose } = this.#options;
    const { clock, logger } = runtime;
    const { count, sizeBytes } = historyOf(store);
    logger.info('compacting history to free space', { revision, history: count, historyBytes: sizeBytes });
    this.#isProposing = true;
    const compaction = CompactionRequest.create({ revision, physical: true });
    propose(InternalRaftRequest.create({ compaction }), (outcome) => {
      this.#isProposing = false;
      const isFailure = outcome instanceof KvError && outcome.code !== 'compacted';
      if (isFailure) this.#pausedUntilMs = clock.nowMs() + retryMs;
      // Once, however often it fails.
      if (isFailure && !this.#hasFailed)
        logger.warn('automatic compaction failed', { revision, reason: String(outcome) });
      this.#hasFailed = isFailure;
      // Rejects when the member stops; a failure of the disk is reported elsewhere.
      if (!(outcome instanceof KvError)) outcome.physical?.then(onRoom, () => {});
    });
  }
}

function historyOf({ historyBytes, historyCount }: Store): History {
  return { count: historyCount, sizeBytes: historyBytes };
}

function historyLimitOf({ autoCompaction }: MemberConfig, { limitBytes }: Quota): HistoryLimit | undefined {
  if (autoCompaction?.mode !== 'periodic') return undefined;
  const { versionsMax: countMax = Number.POSITIVE_INFINITY, versionBytesMax = Number.POSITIVE_INFINITY } =
    autoCompaction;
  if (countMax === Number.POSITIVE_INFINITY && versionBytesMax === Number.POSITIVE_INFINITY) return undefined;
  const quotaBytes = limitBytes === 0 ? Number.POSITIVE_INFINITY : limitBytes;
  return { countMax, sizeBytesMax: Math.min(versionBytesMax, historyFraction * quotaBytes) };
}
