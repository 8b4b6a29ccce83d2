/**
 * Has another thread read the rows of a long list, and puts the pieces together. This thread only
 * walks through the index, a slice at a time, and reads what the other one does not find: rows that
 * are not committed yet, and damaged ones, of which it says so. A compaction that overtakes the
 * list ends it with `compacted`, as where this thread reads all.
 */
import type { LentFile } from '@quorate/backend';
import type { RangeRest, RowList, RowPlaces, Store } from '@quorate/mvcc';
import { encodeRangePiece, keyValueWithoutValue } from '@quorate/proto';
import type { ListThreads } from '../runtime.ts';

export interface LongListOptions {
  readonly threads: ListThreads;
  readonly store: Store;
  readonly keysOnly: boolean;
  /** Runs a slice on a later turn that has no other. */
  readonly soon: (slice: () => void) => void;
  /** Throws when the store is not to be read any more. */
  readonly mustBeLive: () => void;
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
  const { threads, store, onEnd } = options;
  const places = store.places(rest, slice);
  const { revisions, sizeBytes } = places;
  if (places.rest === undefined && revisions.length <= 2 * short.keysMax && sizeBytes <= short.sizeBytesMax) {
    readHere(places, rest.at, options);
    onEnd();
    return true;
  }
  if (!threads.areReady()) return false;
  readSlice(places, rest.at, options);
  return true;
}

/** Has the rows at `places` read, and then what is behind them. */
function readSlice(places: RowPlaces, at: number, options: LongListOptions): void {
  const { store, soon, mustBeLive, onEnd } = options;
  const { rest } = places;
  readElsewhere(places, at, options, () => {
    if (rest === undefined) {
      onEnd();
      return;
    }
    soon(() => {
      attempt(options, () => {
        mustBeLive();
        readSlice(store.places(rest, slice), at, options);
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

function readHere({ revisions }: Pick<RowPlaces, 'revisions'>, at: number, options: LongListOptions): void {
  if (revisions.length === 0) return;
  const records = options.store.recordsAt(revisions, at);
  options.onPiece(encodeRangePiece(options.keysOnly ? records.map(keyValueWithoutValue) : records));
}

function readElsewhere(places: RowPlaces, at: number, options: LongListOptions, goOn: () => void): void {
  const { threads, store, keysOnly, mustBeLive } = options;
  const lend = (): LentFile | undefined => {
    try {
      mustBeLive();
      return store.lendFile();
    } catch {
      // Said when the list goes on.
      return undefined;
    }
  };
  threads.read({ ...places, keysOnly }, lend, (list) => {
    attempt(options, () => {
      mustBeLive();
      if (list === undefined) readHere(places, at, options);
      else takeList(list, places, at, options);
      goOn();
    });
  });
}

/** The rows that are missing come between the others. */
function takeList({ bytes, missing }: RowList, { revisions }: RowPlaces, at: number, options: LongListOptions): void {
  let from = 0;
  for (let i = 0; i < missing.length; ) {
    const place = missing[i + 1]!;
    const here: number[] = [];
    for (; missing[i + 1] === place; i += 2) {
      const row = 2 * missing[i]!;
      here.push(revisions[row]!, revisions[row + 1]!);
    }
    if (place > from) options.onPiece(bytes.subarray(from, place));
    readHere({ revisions: here }, at, options);
    from = place;
  }
  if (bytes.length > from) options.onPiece(bytes.subarray(from));
}
