/**
 * Removes old entries of the write-ahead log (`--snapshot-count`), but for those that followers
 * which are a little late may need (`--snapshot-catchup-entries`); old revisions of keys go by
 * `state/auto-compactor.ts`. Entries may go once the store holds their effect durably. What members
 * need that lag (log-retention.ts) stays as well, but not in the WAL: in memory while it is little,
 * else in files of its own (spilled-log.ts).
 */
import { type CrashPoints, type Disk, invariant, type Logger } from '@quorate/base';
import { ConfState } from '@quorate/proto';
import { type MemoryStorage, snapshotIndex } from '@quorate/raft';
import type { Wal } from '@quorate/wal';
import type { MemberConfig } from '../config.ts';
import type { LogRetention, RetainedSizes } from './log-retention.ts';
import type { LocalSnapshot, ReplicatedStateMachine } from './replicated-state-machine.ts';
import type { SpilledLog } from './spilled-log.ts';

export interface LogCompactorOptions {
  readonly config: Pick<
    MemberConfig,
    'snapshotCount' | 'snapshotCatchUpEntries' | 'keptLogBytes' | 'logWindowBytesMax'
  >;
  readonly crash: CrashPoints;
  readonly disk: Pick<Disk, 'freeBytes'>;
  readonly logger: Logger;
  readonly wal: Wal;
  readonly storage: MemoryStorage;
  readonly retention: Pick<LogRetention, 'bound' | 'lastUnneeded' | 'lost'>;
  readonly spilled: Pick<SpilledLog, 'add' | 'bytesFrom' | 'diskBytesFrom' | 'entries' | 'release' | 'sizeBytes'>;
  readonly onFatal: (error: unknown) => void;
}

/** Memory of an entry besides its data. */
const entryCostBytes = 256;

export class LogCompactor {
  readonly #options: LogCompactorOptions;
  #lastCompacted: number;
  /**
   * Since the last time, at least: what a start finds counts from the beginning, and again where it
   * is applied again.
   */
  #bytesApplied: number;
  #running = false;

  constructor(options: LogCompactorOptions) {
    this.#options = options;
    this.#lastCompacted = options.storage.firstIndex() - 1;
    this.#bytesApplied = bytesHeld(options.storage);
  }

  /** Entries with this many bytes of data were applied. */
  applied(bytes: number): void {
    this.#bytesApplied += bytes;
  }

  /** Compacts when enough was applied since the last time. Cheap when there is nothing to do. */
  maybeCompact(state: Pick<ReplicatedStateMachine, 'appliedIndex' | 'snapshot'>): void {
    const { config, onFatal } = this.#options;
    if (this.#running) return;
    const grown = state.appliedIndex - this.#lastCompacted;
    const isLarge = this.#bytesApplied >= config.logWindowBytesMax / 2;
    if (!isLarge && grown < config.snapshotCount + config.snapshotCatchUpEntries) return;
    this.#running = true;
    this.#bytesApplied = 0;
    // Memory is what must not wait.
    this.#compact(state.snapshot(isLarge))
      .catch(onFatal)
      .finally(() => {
        this.#running = false;
      });
  }

  /** Drops entries that no member needs any more. To be called all the time. */
  tick(): void {
    const { retention, spilled, storage } = this.#options;
    storage.compact(Math.min(snapshotIndex(storage.snapshot()), retention.lastUnneeded));
    spilled.release(storage.firstIndex() - 1);
  }

  /** Drops the entries that were moved out of memory: they cannot be read any more. */
  spilledLost(): void {
    const { retention, storage } = this.#options;
    retention.lost(storage.firstInMemory() - 1);
    this.tick();
  }

  /** The log starts after `index` from now on, because a snapshot is being installed there. */
  restartsAt(index: number): void {
    this.#lastCompacted = index;
    this.#bytesApplied = 0;
  }

  async #compact(snapshot: LocalSnapshot): Promise<void> {
    const { disk, storage, wal, crash, logger } = this.#options;
    const durable = await snapshot.durableIndex;
    if (durable === undefined) return;
    const index = this.#lastToDrop(durable);
    if (index <= this.#lastCompacted || index < storage.firstIndex()) return;
    const term = storage.term(index);
    invariant(term !== undefined, 'durable index is beyond the end of the log', { index });
    const confState = snapshot.confState();
    // The mark first: until it is on disk, a restart still needs every segment from the former mark
    // on.
    wal.append(undefined, [], { index, term, confState: ConfState.encode(confState) });
    await wal.sync();
    const freeBytes = await disk.freeBytes();
    if (index <= this.#lastCompacted) return;
    crash.hit('snapshotBeforeRelease');
    storage.createSnapshot(index, confState, Buffer.alloc(0));
    this.#lastCompacted = index;
    const roomBytes = (freeBytes + this.#options.spilled.sizeBytes) / 2;
    this.#boundKept(index, snapshot.sizeBytes(), roomBytes);
    this.tick();
    await wal.release(index);
    await this.#spill(index, roomBytes);
    logger.debug('compacted raft log', { index });
  }

  /**
   * Last index that may go: durable, with the catch-up entries kept as far as their bytes allow.
   */
  #lastToDrop(durable: number): number {
    const { config, storage } = this.#options;
    const from = Math.max(durable - config.snapshotCatchUpEntries + 1, storage.firstInMemory());
    if (from > durable) return durable;
    const kept = storage.entries(from, durable + 1, Number.POSITIVE_INFINITY);
    let bytes = 0;
    for (let i = kept.length - 1; i >= 0; i--) {
      bytes += kept[i]!.data.length;
      if (bytes > config.logWindowBytesMax / 2) return kept[i]!.index;
    }
    return from - 1;
  }

  /**
   * What is kept up to `last` may take half of the free disk. A member that is away is not sent
   * more of the log than a whole state has, unless that is little.
   */
  #boundKept(last: number, stateBytes: number, roomBytes: number): void {
    const { config, retention, spilled, storage } = this.#options;
    const unspilledBytesFrom = (index: number): number =>
      bytesOf(storage, Math.max(index, storage.firstInMemory()), last + 1);
    const sizes: RetainedSizes = {
      bytesFrom: (index) => spilled.bytesFrom(index) + unspilledBytesFrom(index),
      diskBytesFrom: (index) => spilled.diskBytesFrom(index) + unspilledBytesFrom(index),
    };
    retention.bound(sizes, {
      roomBytes,
      awayBytes: config.keptLogBytes < 0 ? Math.max(stateBytes, config.logWindowBytesMax) : config.keptLogBytes,
    });
  }

  /**
   * Moves entries up to `last` out of memory if they are large: they are kept for members that lag
   * alone.
   */
  async #spill(last: number, roomBytes: number): Promise<void> {
    const { config, spilled, storage } = this.#options;
    const from = storage.firstInMemory();
    if (from > last) return;
    const entries = storage.entries(from, last + 1, Number.POSITIVE_INFINITY);
    const bytes = entries.reduce((sum, { data }) => sum + data.length + entryCostBytes, 0);
    if (bytes <= config.logWindowBytesMax / 4 || !(await spilled.add(entries, roomBytes))) return;
    // Another state may have been installed meanwhile, with a log of its own.
    if (storage.firstIndex() <= last && this.#lastCompacted === last) storage.offload(last, spilled.entries);
    this.tick();
  }
}

/**
 * Bytes of data of all entries: without those that a start finds, starts that follow each other
 * soon would let the log grow.
 */
function bytesHeld(storage: MemoryStorage): number {
  return bytesOf(storage, storage.firstIndex(), storage.lastIndex() + 1);
}

/** Bytes of data of entries [from, to). */
function bytesOf(storage: MemoryStorage, from: number, to: number): number {
  if (from >= to) return 0;
  return storage.entries(from, to, Number.POSITIVE_INFINITY).reduce((sum, { data }) => sum + data.length, 0);
}
