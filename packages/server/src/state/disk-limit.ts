/**
 * Derives a size limit for the store from the free space of its disk, and accounts for the writes
 * that the last measurement does not include. See docs/internals/full-disks.md for the invariants.
 */
import { type Clock, keyFromBytes, type Problem } from '@quorate/base';
import { type DeleteRangeRequest, type InternalRaftRequest, KvError, type TxnRequest } from '@quorate/proto';
import { type DiskReserves, diskReservesOf, tombstoneOverheadBytes } from '@quorate/quota';
import type { StateMachine } from './state-machine.ts';

export interface DiskLimitOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly freeBytes: () => Promise<number>;
  /** The size of a WAL segment. */
  readonly segmentBytes: number;
  /** Returns undefined while no state machine is open. */
  readonly state: () => Pick<StateMachine, 'backend' | 'commits' | 'store'> | undefined;
}

interface Measurement extends DiskReserves {
  readonly freeBytes: number;
  readonly fileBytes: number;
  readonly inUseBytes: number;
  /** The size of a running defragmentation's copy, whose space is in use only temporarily. */
  readonly copyBytes: number;
  readonly hadViews: boolean;
}

const idleIntervalMs = 1_000;
/** How long a full disk stays an active problem after a rejection. */
const problemMs = 10_000;
/** The disk space that a write can take, as a multiple of its cost: once in the WAL, and twice in the store. */
const amplification = 3;
/** A write may take half of the space, and a large one takes twice its cost. */
const singleWriteFactor = 4;
/** The fraction of the working space that large deletes and a growing file must leave. */
const workingFractionMin = 0.75;
/** Unusable free pages count again once the bytes in use have fallen to this fraction. */
const retrialFraction = 0.95;
const smallDeleteBytes = 256 * 1024;
/** A removal can copy a leaf and a branch page, which the next two commits cannot reuse yet. */
const removalBytes = 8 * 4096;
const compactionRowsMin = 16;
const compactionBytesMin = 1024 ** 2;
/** The fraction of the free space that the WAL's window, or a saved key index, may take. */
const fileFraction = 0.25;
const logWindowBytesMin = 1024 ** 2;

export class DiskLimit {
  readonly #options: DiskLimitOptions;
  /** Undefined until the first measurement, and while the disk does not report its free space. */
  #last: Measurement | undefined;
  #attemptedMs = Number.NEGATIVE_INFINITY;
  #rejectedMs = Number.NEGATIVE_INFINITY;
  #running: Promise<void> | undefined;
  #next: Promise<void> | undefined;
  /** The cost of the writes that are proposed, and of those that are applied but not yet measured. */
  #proposedBytes = 0;
  #appliedBytes = 0;
  /** The bytes in use when the file last grew into the working space, despite its free pages. */
  #usableBytes: number | undefined;
  readonly #tombstoneBytes = new WeakMap<InternalRaftRequest, number>();

  constructor(options: DiskLimitOptions) {
    this.#options = options;
  }

  /** The bytes in use at which the disk counts as full. Infinite if the free space is unknown. */
  get limitBytes(): number {
    if (this.#last === undefined) return Number.POSITIVE_INFINITY;
    const { copyBytes, fileBytes, freeBytes, floorBytes, reserveBytes } = this.#last;
    // Free pages are of no use to the WAL.
    const reusesPages = freeBytes + copyBytes > floorBytes;
    const usableBytes = reusesPages ? (this.#usableBytes ?? fileBytes) : this.inUseBytes;
    return Math.max(Math.floor(usableBytes + freeBytes + copyBytes - reserveBytes), 1);
  }

  get inUseBytes(): number {
    return this.#options.state()?.backend.sizeInUseBytes() ?? 0;
  }

  get freeBytes(): number {
    return this.#last?.freeBytes ?? Number.POSITIVE_INFINITY;
  }

  /** The free space that a defragmentation has to leave. Undefined if the free space is unknown. */
  get workingBytes(): number | undefined {
    return this.#last?.workingBytes;
  }

  /** The largest size of a file that only speeds up the member. */
  get optionalFileBytesMax(): number {
    return fileFraction * this.freeBytes;
  }

  get logWindowBytesMax(): number {
    return Math.max(fileFraction * this.freeBytes, logWindowBytesMin);
  }

  /** The number of rows that a compaction may remove in one commit. */
  get compactionRowsMax(): number {
    if (this.#last === undefined) return Number.POSITIVE_INFINITY;
    // The file never shrinks, and the WAL may be about to add a segment, which must not take the floor.
    const { floorBytes, workingBytes } = this.#last;
    const keptBytes = Math.max(workingBytes / 2, floorBytes + this.#options.segmentBytes);
    const growthBytes = Math.max(this.freeBytes - keptBytes, 0);
    // The newest free pages are not reusable yet.
    const reusableBytes = (this.#availableBytes() - this.freeBytes) / 4;
    return Math.max(Math.floor((growthBytes + reusableBytes) / removalBytes), compactionRowsMin);
  }

  /** Whether any copy of the store could fit alongside the working space. */
  get canDefragment(): boolean {
    return this.freeBytes > (this.#last?.workingBytes ?? 0);
  }

  get canCompact(): boolean {
    return this.#availableBytes() >= compactionBytesMin;
  }

  /** Whether the writes in flight could take half of the remaining space, so that further ones have to wait. */
  get isBacklogged(): boolean {
    if (this.#last === undefined || this.#inFlightBytes === 0) return false;
    // At the limit, deletes must still share their commits. The reserve absorbs this much.
    const belowLimitBytes = Math.max(this.limitBytes - this.inUseBytes, smallDeleteBytes);
    const remainingBytes = Math.min(belowLimitBytes, this.#aboveFloorBytes());
    return amplification * this.#inFlightBytes > remainingBytes / 2;
  }

  /** Returns whether `request`, which may add `cost` bytes and the tombstones of its deletes, fits. */
  admits(request: InternalRaftRequest, cost: number): boolean {
    if (this.#last === undefined) return true;
    if (cost > 0 && this.#neededBytes(cost) > this.#aboveFloorBytes()) return false;
    if (cost > 0 && this.inUseBytes + cost >= this.limitBytes) return false;
    const tombstoneBytes = this.#tombstoneBytesOf(request);
    if (tombstoneBytes === 0) return true;
    const { floorBytes, workingBytes } = this.#last;
    const keptBytes = tombstoneBytes <= smallDeleteBytes ? floorBytes / 2 : workingFractionMin * workingBytes;
    return tombstoneBytes + this.#inFlightBytes <= this.#availableBytes() - keptBytes;
  }

  /** Counts an admitted write as in flight. Returns the function to call, once, on its response or error. */
  reserve(request: InternalRaftRequest, cost: number): (() => void) | undefined {
    const bytes = cost + this.#tombstoneBytesOf(request);
    if (bytes === 0) return undefined;
    this.#proposedBytes += bytes;
    return () => {
      this.#proposedBytes -= bytes;
      this.#appliedBytes += bytes;
    };
  }

  /** The problem to report if a write was rejected recently. */
  get problem(): Problem | undefined {
    if (this.#options.clock.nowMs() - this.#rejectedMs > problemMs) return undefined;
    const facts = { freeBytes: this.freeBytes, advice: 'delete keys, free up space or enlarge the volume' };
    return { level: 'error', message: 'the disk is full, so this member rejects writes', facts };
  }

  /** Records that a write did not fit, and returns its error. */
  reject(cost: number): KvError {
    this.#rejectedMs = this.#options.clock.nowMs();
    const free = `${Math.floor(this.freeBytes / 1024 ** 2)} MiB`;
    const remedy =
      cost === 0 ? 'delete fewer keys at a time and compact' : 'delete keys and compact, or free up disk space';
    const error = new KvError('noSpace');
    error.message += `: the disk of the data directory is full, with ${free} left as a reserve; ${remedy}`;
    return error;
  }

  /** Starts a measurement if one is due. Cheap enough to call on every tick, and whenever writes wait. */
  check(): void {
    if (this.isBacklogged) this.#commitApplied();
    if (this.#running !== undefined) return;
    const isChanging = this.#appliedBytes > 0 || this.#options.state()?.store.isCompacting === true;
    if (isChanging || this.#options.clock.nowMs() - this.#attemptedMs >= idleIntervalMs) void this.#start();
  }

  /** Resolves after a measurement that includes all applied writes. Never rejects. */
  measure(): Promise<void> {
    this.#commitApplied();
    if (this.#running === undefined) return this.#start();
    this.#next ??= this.#running.then(() => {
      this.#next = undefined;
      return this.measure();
    });
    return this.#next;
  }

  /** Spares waiting writes the commit interval. The commit schedule reports a failed commit. */
  #commitApplied(): void {
    if (this.#appliedBytes === 0) return;
    const commits = this.#options.state()?.commits;
    commits?.commitDurably().catch(() => {});
  }

  #start(): Promise<void> {
    this.#running = this.#measure().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #measure(): Promise<void> {
    const { clock, freeBytes: measureFreeBytes, segmentBytes, state } = this.#options;
    const appliedBytes = this.#appliedBytes;
    const commits = state()?.commits;
    // The commit schedule reports a failed commit.
    if (appliedBytes > 0) await commits?.untilDurable().catch(() => {});
    // Read the sizes first, so that a commit during the measurement can only lower the limit.
    const { backend, store } = state() ?? {};
    const fileBytes = backend?.sizeBytes() ?? 0;
    const copyBytes = backend?.runningCopy.sizeBytes ?? 0;
    const hadViews = backend?.hasOpenViews === true;
    const keyCount = store?.keyCount ?? 0;
    // A file system that cannot report its free space must not fail writes.
    const freeBytes = await measureFreeBytes().catch(() => Number.POSITIVE_INFINITY);
    this.#attemptedMs = clock.nowMs();
    this.#appliedBytes -= appliedBytes;
    const previous = this.#last;
    const reserves = diskReservesOf({ freeBytes: freeBytes + copyBytes, fileBytes, keyCount, segmentBytes });
    const sizes = { freeBytes, fileBytes, copyBytes, inUseBytes: this.inUseBytes };
    this.#last = Number.isFinite(freeBytes) ? { ...reserves, ...sizes, hadViews } : undefined;
    if (previous !== undefined && this.#last !== undefined) this.#judgeFreePages(previous, this.#last);
  }

  #judgeFreePages(previous: Measurement, current: Measurement): void {
    const { inUseBytes } = current;
    const freeBytes = current.freeBytes + current.copyBytes;
    const hasGrown = previous.fileBytes > 0 && current.fileBytes > previous.fileBytes;
    // The pages that a compaction has just freed have had no chance to be reused.
    const isFilling = hasGrown && inUseBytes >= previous.inUseBytes && !previous.hadViews && !current.hadViews;
    const walBytes = Math.min(current.floorBytes + 2 * this.#options.segmentBytes, current.workingBytes);
    if (isFilling && freeBytes < Math.max(workingFractionMin * current.workingBytes, walBytes))
      this.#usableBytes = inUseBytes;
    else if (freeBytes >= current.workingBytes || inUseBytes < retrialFraction * (this.#usableBytes ?? 0))
      this.#usableBytes = undefined;
  }

  get #inFlightBytes(): number {
    return this.#proposedBytes + this.#appliedBytes;
  }

  /** Returns the free disk space that one write needs. In a mostly empty file, only the WAL needs any. */
  #neededBytes(cost: number): number {
    const neededBytes = singleWriteFactor * cost;
    const reusableBytes = this.#usableBytes === undefined ? this.#availableBytes() - this.freeBytes : 0;
    return reusableBytes > Math.max(this.inUseBytes, neededBytes) ? cost : neededBytes;
  }

  #aboveFloorBytes(): number {
    return this.freeBytes - (this.#last?.floorBytes ?? 0);
  }

  /** Returns the space for small rows, which can use any free page that no view holds. */
  #availableBytes(): number {
    const backend = this.#options.state()?.backend;
    if (this.#last === undefined || backend === undefined) return this.freeBytes;
    const usedBytes = backend.hasOpenViews ? backend.sizeBytes() : backend.sizeInUseBytes();
    return this.freeBytes + this.#last.fileBytes - usedBytes;
  }

  /** Returns the size of the tombstones that `request` adds, or 0 if those of the entire store would fit easily. */
  #tombstoneBytesOf(request: InternalRaftRequest): number {
    const { deleteRange, txn } = request;
    if ((deleteRange === undefined && txn === undefined) || this.#last === undefined) return 0;
    if (this.inUseBytes + this.#last.workingBytes < this.freeBytes) return 0;
    let bytes = this.#tombstoneBytes.get(request);
    if (bytes === undefined) {
      bytes = txn === undefined ? this.#rangeBytes(deleteRange!) : this.#txnBytes(txn);
      this.#tombstoneBytes.set(request, bytes);
    }
    return bytes;
  }

  #txnBytes({ success, failure }: TxnRequest): number {
    const branchBytes = (ops: TxnRequest['success']): number => {
      let bytes = 0;
      for (const { requestDeleteRange, requestTxn } of ops) {
        if (requestDeleteRange !== undefined) bytes += this.#rangeBytes(requestDeleteRange);
        else if (requestTxn !== undefined) bytes += this.#txnBytes(requestTxn);
      }
      return bytes;
    };
    return Math.max(branchBytes(success), branchBytes(failure));
  }

  #rangeBytes({ key, rangeEnd }: DeleteRangeRequest): number {
    if (rangeEnd.length === 0) return tombstoneOverheadBytes + key.length;
    let bytes = 0;
    this.#options
      .state()
      ?.store.read()
      .sizes(keyFromBytes(key), keyFromBytes(rangeEnd), (keyBytes) => {
        bytes += tombstoneOverheadBytes + keyBytes;
        return true;
      });
    return bytes;
  }
}
