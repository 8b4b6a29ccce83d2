/**
 * Limits the open views of a store, which backups, snapshots and hashes use. Each view takes a slot
 * in lmdb's reader table, and keeps the pages that later commits free from being reused. Exhausting
 * either the table or the disk would be fatal.
 */
import { FatalError } from '@quorate/base';
import type { BackendView, Row, RowRange, RowSize, RowVisit, ViewUser } from './backend.ts';
import type { Bucket } from './buckets.ts';
import type { Engine } from './engine.ts';
import { isEmpty } from './row-cursor.ts';

/** A client's request is rejected when this many views are open. */
export const clientViewsMax = 256;
/**
 * The higher limit for the member's own views, which serve snapshots for followers and integrity
 * checks.
 */
export const memberViewsMax: number = clientViewsMax + 64;

/** Too many views are open. The caller can retry after some have closed. */
export class TooManyViewsError extends Error {
  constructor(open: number) {
    super(`too many concurrent backups, snapshots and hash checks: ${open}`);
    this.name = 'TooManyViewsError';
  }
}

/**
 * Holds the largest commit and its WAL entries. No view is canceled while this much space is free.
 * It must be free before a burst arrives, because canceling a view returns no space to the WAL.
 */
export const burstBytesMax: number = 256 * 1024 ** 2;
/** A second file, old or new, must leave this much free, because the member exits if the disk fills up. */
export const copyReserveBytesMin: number = 32 * 1024 ** 2;

/** The view was closed to keep the disk from filling up. The store is intact, and the caller can retry. */
export class ViewCanceledError extends Error {
  constructor() {
    super(
      "canceled a read of the entire store, because the writes since it began would fill the member's disk; " +
        'read faster, retry under fewer writes, or enlarge the disk',
    );
    this.name = 'ViewCanceledError';
  }
}

/**
 * Returns whether a view under which the file has grown endangers the disk. `heldBytes` are the
 * free pages of the file that the view keeps writes from reusing. A view of a `replaced` file
 * holds all of it, but may use the space down to where a manual copy would stop.
 */
export function endangersDisk(heldBytes: number | 'replaced', freeBytes: number): boolean {
  return freeBytes < (heldBytes === 'replaced' ? copyReserveBytesMin : Math.min(heldBytes, burstBytesMax));
}

export interface ViewLimitOptions {
  /** Returns the free space on the store's disk. Without it, no view is canceled. */
  readonly freeBytes: (() => Promise<number>) | undefined;
  /** The defragmentation copy. A background one is abandoned before any view is canceled. */
  readonly copy: { readonly canGiveWay: boolean; giveWay(reason: string): void };
  /** Called after a view is closed or canceled. */
  readonly onClose: () => void;
}

/** Owns the open views of one backend. */
export class ViewLimit {
  readonly #options: ViewLimitOptions;
  readonly #views = new Set<LimitedView>();
  /** The engines on which a view has been canceled. */
  readonly #canceledOn = new WeakSet<Engine>();

  constructor(options: ViewLimitOptions) {
    this.#options = options;
  }

  get hasOpenViews(): boolean {
    return this.#views.size > 0;
  }

  /** Opens a view of `engine`. Throws TooManyViewsError at the limit for `user`. */
  open(engine: Engine, user: ViewUser): BackendView {
    const { size } = this.#views;
    if (size >= (user === 'client' ? clientViewsMax : memberViewsMax)) throw new TooManyViewsError(size);
    const view = new LimitedView(engine, (closed) => {
      this.#views.delete(closed);
      this.#options.onClose();
    });
    // A retry is charged all unused pages. Otherwise, each one could halve the free space.
    if (this.#canceledOn.has(engine)) view.chargedBytes = Number.POSITIVE_INFINITY;
    this.#views.add(view);
    return view;
  }

  /** Returns the engines that open views are reading. */
  engines(): Engine[] {
    return [...this.#views].map(({ engine }) => engine);
  }

  /** Charges the views for a commit to the `live` engine, and cancels those that endanger the disk. */
  committed(live: Engine, putBytes: number): void {
    for (const view of this.#views) view.chargedBytes += putBytes;
    if (this.#views.size > 0) void this.#enforce(live);
  }

  closeAll(): void {
    for (const view of [...this.#views]) view.close();
  }

  async #enforce(live: Engine): Promise<void> {
    const { freeBytes: measure, copy } = this.#options;
    if (measure === undefined) return;
    const views = [...this.#views].filter((view) => view.engine !== live || view.grownBytes() > 0);
    if (views.length === 0) return;
    // Read this first, because the measurement may still count a copy that is being removed.
    const { canGiveWay } = copy;
    // A file system that cannot report its free space must not fail backups.
    const freeBytes = await measure().catch(() => Number.POSITIVE_INFINITY);
    for (const view of views) {
      if (!this.#views.has(view)) continue;
      if (!endangersDisk(view.engine === live ? view.heldBytes() : 'replaced', freeBytes)) continue;
      if (canGiveWay) copy.giveWay('a backup, snapshot or hash check needs the remaining disk space');
      else {
        this.#canceledOn.add(view.engine);
        view.cancel();
      }
    }
  }
}

/** A view that can be closed or canceled while its reader still holds it. */
class LimitedView implements BackendView {
  readonly engine: Engine;
  /** The bytes that commits have put since the view opened, or infinity for a retry. */
  chargedBytes = 0;
  readonly #openedAtSizeBytes: number;
  readonly #onClose: (view: LimitedView) => void;
  #isCanceled = false;
  #view: BackendView | undefined;

  constructor(engine: Engine, onClose: (view: LimitedView) => void) {
    this.engine = engine;
    this.#view = engine.openView();
    this.#openedAtSizeBytes = engine.sizeBytes();
    this.#onClose = onClose;
  }

  grownBytes(): number {
    return this.engine.sizeBytes() - this.#openedAtSizeBytes;
  }

  /** Returns how much of the file's unused space is due to this view, rather than to a compaction. */
  heldBytes(): number {
    const unusedBytes = this.engine.sizeBytes() - this.engine.sizeInUseBytes();
    return Math.min(unusedBytes, Math.max(this.chargedBytes, this.grownBytes()));
  }

  range(bucket: Bucket, range: RowRange): Row[] {
    if (this.#view === undefined) throw this.#closedError();
    return isEmpty(range) ? [] : this.#view.range(bucket, range);
  }

  visit(bucket: Bucket, range: RowRange, visit: RowVisit): void {
    if (this.#view === undefined) throw this.#closedError();
    if (!isEmpty(range)) this.#view.visit(bucket, range, visit);
  }

  sizes(): Iterator<RowSize, void> | undefined {
    const rows = this.#view?.sizes?.();
    const next = (): IteratorResult<RowSize, void> => {
      if (this.#view === undefined) throw this.#closedError();
      return rows!.next();
    };
    return rows === undefined ? undefined : { next };
  }

  close(): void {
    this.#view?.close();
    this.#view = undefined;
    this.#onClose(this);
  }

  cancel(): void {
    this.#isCanceled = true;
    this.close();
  }

  #closedError(): Error {
    return this.#isCanceled ? new ViewCanceledError() : new FatalError('the view is closed');
  }
}
