/**
 * A k-way merge of sorted key runs, ordered by key and then by revision. A heap holds one cursor
 * per run. Cursors are first compared by a cached number: the six key bytes after the prefix that
 * all keys share.
 */
import { Heap } from '@quorate/base';
import { compareBytes, type KeyRun } from './key-run.ts';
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
  readonly #run: KeyRun;
  readonly #shared: number;
  #position = -1;

  constructor(run: KeyRun, shared: number) {
    this.bytes = run.bytes;
    this.#run = run;
    this.#shared = shared;
  }

  /** Moves to the next row. Returns false at the end. */
  advance(): boolean {
    if (++this.#position >= this.#run.count) return false;
    const row = this.#run.rowAt(this.#position);
    this.id = this.#run.idOf(row);
    this.start = this.#run.start(row);
    this.end = this.#run.end(row);
    const at = this.start + this.#shared;
    let head = 0;
    for (let i = at; i < at + headBytes; i++) head = head * 256 + (i < this.end ? this.bytes[i]! : 0);
    this.head = head;
    return true;
  }

  /** Returns whether this row sorts before `other`. Ids break ties in revision order. */
  isBefore(other: Cursor): boolean {
    if (this.head !== other.head) return this.head < other.head;
    const order = compareBytes(this, other);
    return order === 0 ? this.id < other.id : order < 0;
  }
}

/** A row produced by {@link KeyMerge.current}. */
export interface MergedRow extends KeySlice {
  readonly id: number;
  /** A key fingerprint that is equal for equal keys and usually differs otherwise. */
  readonly head: number;
}

/** Iterates over several sorted runs in merged order. */
export class KeyMerge {
  /** Min-heap of the cursors that are not exhausted. */
  readonly #heap = new Heap<Cursor>((a, b) => a.isBefore(b));

  /** Each of `runs` must be sorted. */
  constructor(runs: readonly KeyRun[]) {
    const shared = sharedByAll(runs);
    for (const run of runs) {
      const cursor = new Cursor(run, shared);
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
function sharedByAll(runs: readonly KeyRun[]): number {
  const ends = runs.filter((run) => run.count > 0).flatMap((run) => [sliceAt(run, 0), sliceAt(run, run.count - 1)]);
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

function sliceAt(run: KeyRun, position: number): KeySlice {
  const row = run.rowAt(position);
  return { bytes: run.bytes, start: run.start(row), end: run.end(row) };
}
