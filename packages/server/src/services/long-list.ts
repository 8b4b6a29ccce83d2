/**
 * Offloads reading the rows of a large range to a worker thread and assembles the result. The main
 * thread only walks the index in slices and reads the rows that the worker cannot: uncommitted
 * rows, and corrupt ones, which it reports.
 */
import type { PinnedRows } from '@quorate/backend';
import type { PinnedRead, RangeRest, RowList, RowLocations, Store } from '@quorate/mvcc';
import { encodeRangePiece, keyValueWithoutValue } from '@quorate/proto';
import type { ListThreads } from '../runtime.ts';

export interface LongListOptions {
  readonly threads: ListThreads;
  readonly store: Pick<Store, 'pinRows'>;
  readonly view: PinnedRead;
  readonly keysOnly: boolean;
  /** Schedules a slice to run alone in a later event loop turn. */
  readonly soon: (slice: () => void) => void;
  /** Throws once the call is canceled or the store is replaced. */
  readonly checkActive: () => void;
  /** Receives the pieces in order. Together they are the encoded rows of a RangeResponse. */
  readonly onPiece: (piece: Buffer) => void;
  readonly onEnd: () => void;
  readonly onError: (error: unknown) => void;
}

/**
 * Size of one slice: up to 20 ms for the worker and 0.2 ms for the index walk. The handoff costs
 * the main thread as much as the walk, so slices are large enough that most ranges need only one.
 */
const slice = { keysMax: 2_000, sizeBytesMax: 8 * 1024 * 1024 } as const;
/** Ranges up to this size are read on the main thread, because a handoff would cost more. */
const short = { keysMax: 250, sizeBytesMax: 128 * 1024 } as const;

/**
 * Emits all rows of `rest`. Returns false without emitting any if the range is large and no worker
 * is ready. Throws KvError.
 */
export function readLongList(rest: RangeRest, options: LongListOptions): boolean {
  const { threads, view, onEnd } = options;
  const locations = view.locate(rest, slice);
  const { revisions, sizeBytes } = locations;
  if (locations.rest === undefined && revisions.length <= 2 * short.keysMax && sizeBytes <= short.sizeBytesMax) {
    readOnMainThread(locations, options);
    onEnd();
    return true;
  }
  if (!threads.areReady()) return false;
  readSlice(locations, options);
  return true;
}

/** Reads the rows at `locations` on a worker, then continues with the next slice. */
function readSlice(locations: RowLocations, options: LongListOptions): void {
  const { view, soon, checkActive, onEnd } = options;
  const { rest } = locations;
  readOnWorker(locations, options, () => {
    if (rest === undefined) {
      onEnd();
      return;
    }
    soon(() => {
      attempt(options, () => {
        checkActive();
        readSlice(view.locate(rest, slice), options);
      });
    });
  });
}

function attempt({ onError }: LongListOptions, action: () => void): void {
  try {
    action();
  } catch (error) {
    onError(error);
  }
}

function readOnMainThread({ revisions }: Pick<RowLocations, 'revisions'>, options: LongListOptions): void {
  if (revisions.length === 0) return;
  const records = options.view.recordsAt(revisions);
  options.onPiece(encodeRangePiece(options.keysOnly ? records.map(keyValueWithoutValue) : records));
}

function readOnWorker(locations: RowLocations, options: LongListOptions, next: () => void): void {
  const { threads, store, keysOnly, checkActive } = options;
  const lend = (): PinnedRows | undefined => {
    try {
      checkActive();
      return store.pinRows();
    } catch {
      // The read callback checks again and reports the error.
      return undefined;
    }
  };
  threads.read({ ...locations, keysOnly }, lend, (list) => {
    attempt(options, () => {
      checkActive();
      if (list === undefined) readOnMainThread(locations, options);
      else takeList(list, locations, options);
      next();
    });
  });
}

/** Emits the worker's rows, filling in the missing ones from the main thread. */
function takeList({ bytes, missing }: RowList, { revisions }: RowLocations, options: LongListOptions): void {
  let from = 0;
  for (let i = 0; i < missing.length; ) {
    const offset = missing[i + 1]!;
    const here: number[] = [];
    for (; missing[i + 1] === offset; i += 2) {
      const row = 2 * missing[i]!;
      here.push(revisions[row]!, revisions[row + 1]!);
    }
    if (offset > from) options.onPiece(bytes.subarray(from, offset));
    readOnMainThread({ revisions: here }, options);
    from = offset;
  }
  if (bytes.length > from) options.onPiece(bytes.subarray(from));
}
