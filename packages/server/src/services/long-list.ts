/**
 * Has another thread read the rows of a long list, and puts the pieces together. This thread only
 * walks through the index, a slice at a time, and reads what the other one does not find: rows that
 * are not committed yet, and damaged ones, of which it says so.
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
  /** Runs a slice on a later turn that has no other. */
  readonly soon: (slice: () => void) => void;
  /** Throws once the call is canceled or the store is replaced. */
  readonly checkActive: () => void;
  /** Gets the pieces in order: together they are the rows as they stand in a RangeResponse. */
  readonly onPiece: (piece: Buffer) => void;
  readonly onEnd: () => void;
  readonly onError: (error: unknown) => void;
}

/**
 * What is read at once: up to 20 ms for the other thread, a fifth of one for the walk.
 * Handing a slice over costs this thread as much as the walk, so most lists are one slice.
 */
const slice = { keysMax: 2_000, sizeBytesMax: 8 * 1024 * 1024 } as const;
/** What is not longer is read here, at once: it is not worth the way to another thread. */
const short = { keysMax: 250, sizeBytesMax: 128 * 1024 } as const;

/**
 * Gives all rows of `rest`. False, and nothing given, when that is long and no thread is there to
 * read it. Throws KvError.
 */
export function readLongList(rest: RangeRest, options: LongListOptions): boolean {
  const { threads, view, onEnd } = options;
  const places = view.locate(rest, slice);
  const { revisions, sizeBytes } = places;
  if (places.rest === undefined && revisions.length <= 2 * short.keysMax && sizeBytes <= short.sizeBytesMax) {
    readHere(places, options);
    onEnd();
    return true;
  }
  if (!threads.areReady()) return false;
  readSlice(places, options);
  return true;
}

/** Has the rows at `places` read, and then what is behind them. */
function readSlice(places: RowLocations, options: LongListOptions): void {
  const { view, soon, checkActive, onEnd } = options;
  const { rest } = places;
  readElsewhere(places, options, () => {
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

function readHere({ revisions }: Pick<RowLocations, 'revisions'>, options: LongListOptions): void {
  if (revisions.length === 0) return;
  const records = options.view.recordsAt(revisions);
  options.onPiece(encodeRangePiece(options.keysOnly ? records.map(keyValueWithoutValue) : records));
}

function readElsewhere(places: RowLocations, options: LongListOptions, goOn: () => void): void {
  const { threads, store, keysOnly, checkActive } = options;
  const lend = (): PinnedRows | undefined => {
    try {
      checkActive();
      return store.pinRows();
    } catch {
      // Said when the list goes on.
      return undefined;
    }
  };
  threads.read({ ...places, keysOnly }, lend, (list) => {
    attempt(options, () => {
      checkActive();
      if (list === undefined) readHere(places, options);
      else takeList(list, places, options);
      goOn();
    });
  });
}

/** The rows that are missing come between the others. */
function takeList({ bytes, missing }: RowList, { revisions }: RowLocations, options: LongListOptions): void {
  let from = 0;
  for (let i = 0; i < missing.length; ) {
    const place = missing[i + 1]!;
    const here: number[] = [];
    for (; missing[i + 1] === place; i += 2) {
      const row = 2 * missing[i]!;
      here.push(revisions[row]!, revisions[row + 1]!);
    }
    if (place > from) options.onPiece(bytes.subarray(from, place));
    readHere({ revisions: here }, options);
    from = place;
  }
  if (bytes.length > from) options.onPiece(bytes.subarray(from));
}
