/**
 * A k-way merge of sorted key runs, ordered by key and then by revision. A heap holds one cursor
 * per run. Cursors are first compared by a cached number: the six key bytes after the prefix that
 * all keys share.
 */
import { Heap } from '@quorate/base';
import { compareBytes, type SortedRun } from './key-run.ts';
import type { KeySlice } from './packed-keys.ts';

const headBytes = 6;

/** A cursor over one run. */
class Cursor implements KeySlice {
  readonly bytes: Buffer;
  start = 0;
  end = 0;
  head = 0;
  /** Id of the version that the row describes. */
  id = 0;
  value = 0;
  main = 0;
  readonly #run: SortedRun;
  readonly #shared: number;
  #position = -1;

  constructor(run: SortedRun, shared: number) {
    this.bytes = run.bytes;
    this.#run = run;
    this.#shared = shared;
  }

  /** Moves to the next row. Returns false at the end. */
  advance(): boolean {
    const { starts, values, mains } = this.#run;
    const position = ++this.#position;
    if (position >= values.length) return false;
    this.value = values[position]!;
    this.id = this.value < 0 ? ~this.value : this.value;
    this.main = mains[position]!;
    this.start = starts[position]!;
    this.end = starts[position + 1]!;
    const at = this.start + this.#shared;
    let head = 0;
    for (let i = at; i < at + headBytes; i++) head = head * 256 + (i < this.end ? this.bytes[i]! : 0);
    this.head = head;
    return true;
  }

  /** Returns whether this row sorts before `other`. Ids break ties in revision order. */
  isBefore(other: Cursor): boolean {
    if (this.head !== other.head) return this.head < other.head;
    const order = compareBytes(this, other, this.#shared);
    return order === 0 ? this.id < other.id : order < 0;
  }
}

/** A row produced by {@link KeyMerge.current}. */
export interface MergedRow extends KeySlice {
  readonly id: number;
  /** The id, complemented for a tombstone. */
  readonly value: number;
  readonly main: number;
  /** A key fingerprint that is equal for equal keys and usually differs otherwise. */
  readonly head: number;
}

/** Iterates over several sorted runs in merged order. */
export class KeyMerge {
  /** Min-heap of the cursors that are not exhausted. */
  readonly #heap = new Heap<Cursor>((a, b) => a.isBefore(b));

  /** Length of the prefix that all keys share. */
  readonly shared: number;

  constructor(runs: readonly SortedRun[]) {
    this.shared = sharedByAll(runs);
    for (const run of runs) {
      const cursor = new Cursor(run, this.shared);
      if (cursor.advance()) this.#heap.push(cursor);
    }
  }

  /** The current row, valid until {@link advance}, or undefined at the end. */
  get current(): MergedRow | undefined {
    return this.#heap.first;
  }

  /** Moves to the next row. */
  advance(): void {
    if (this.#heap.first!.advance()) this.#heap.fix(0);
    else this.#heap.pop();
  }
}

/** Returns the length of the prefix shared by all keys, from the first and last key of each run. */
function sharedByAll(runs: readonly SortedRun[]): number {
  const ends = runs.flatMap((run) =>
    run.values.length === 0 ? [] : [sliceAt(run, 0), sliceAt(run, run.values.length - 1)],
  );
  const [first] = ends;
  if (first === undefined) return 0;
  let shared = first.end - first.start;
  for (const place of ends) {
    shared = Math.min(shared, place.end - place.start);
    let at = 0;
    while (at < shared && place.bytes[place.start + at] === first.bytes[first.start + at]) at++;
    shared = at;
  }
  return shared;
}

function sliceAt({ bytes, starts }: SortedRun, position: number): KeySlice {
  return { bytes, start: starts[position]!, end: starts[position + 1]! };
}
