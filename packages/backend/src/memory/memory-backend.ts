/**
 * The store in memory, for simulations: the same contract, and a crash that leaves what lmdb may
 * leave. What a factory stores survives the processes that use it; what a process staged does not,
 * and commits that were not durable yet are kept or lost as the crash says, later ones first.
 *
 * Everything happens in an order that only depends on the calls and on `schedule`.
 */
import { type Clock, type CrashPoints, type Histogram, noCrashPoints, StorageError, silentMeter } from '@quorate/base';
import type { Backend, BackendFactory, ByteRange, FirstReading, RowVisitor } from '../backend.ts';
import { buckets } from '../buckets.ts';
import { BufferedBackend } from '../buffered-backend.ts';
import { CopyCrashPoints } from '../copy-crash-points.ts';
import type { Copies } from '../defragmenter.ts';
import type { Engine } from '../engine.ts';
import { visitRows } from '../row-cursor.ts';
import { MemoryEngine, type Schedule } from './memory-engine.ts';
import { MemoryStore } from './memory-store.ts';

export interface MemoryProcessOptions {
  readonly crash?: CrashPoints;
  /** Calls `run` when the step is through. Default: a microtask later. */
  readonly schedule?: Schedule;
}

/** Name of a store's copy, behind its own. */
const copySuffix = '.defrag';

/** All time is virtual and not measured. */
const noClock: Clock = {
  nowMs: () => 0,
  wallMs: () => 0,
  after: () => ({ cancel: () => {} }),
  soon: () => {},
};

const noHistogram: Histogram = silentMeter.histogram({ name: '', help: '' }, []);

/** Stores that outlive processes. */
export class MemoryBackendFactory implements BackendFactory {
  readonly #stores = new Map<string, MemoryStore>();
  readonly #open = new Map<string, MemoryEngine>();
  readonly #defaultProcess: BackendFactory;

  /**
   * `options` are those of the process that uses the factory itself, without {@link forProcess}.
   */
  constructor(options: MemoryProcessOptions = {}) {
    this.#defaultProcess = this.forProcess(options);
  }

  /** The factory as one process sees it: with its crash points and its time. */
  forProcess(options: MemoryProcessOptions): BackendFactory {
    return {
      open: async (name, reading) => this.#openStore(name, options, reading?.visitor),
      exists: async (name) => this.#stores.has(name),
      replace: async (from, to) => this.#replace(from, to),
      remove: async (name) => this.#remove(name),
    };
  }

  open(name: string, reading?: FirstReading): Promise<Backend> {
    return this.#defaultProcess.open(name, reading);
  }

  exists(name: string): Promise<boolean> {
    return this.#defaultProcess.exists(name);
  }

  replace(from: string, to: string): Promise<void> {
    return this.#defaultProcess.replace(from, to);
  }

  remove(name: string): Promise<void> {
    return this.#defaultProcess.remove(name);
  }

  /**
   * The process that has stores open is gone, and what it staged with it. Of the commits that were
   * done but not durable the oldest `keepUnflushed` are kept (true: all, as when only the process
   * died; false or 0: none, the worst a loss of power does). The backends that were open do nothing
   * any more: their promises never settle.
   */
  crash({ keepUnflushed }: { readonly keepUnflushed: boolean | number }): void {
    const keep = keepUnflushed === true ? Number.POSITIVE_INFINITY : Number(keepUnflushed);
    for (const engine of this.#open.values()) engine.die();
    for (const store of this.#stores.values()) store.losePower(keep);
    this.#open.clear();
  }

  #openStore(name: string, options: MemoryProcessOptions, visitor: RowVisitor | undefined): Backend {
    this.#mustBeClosed(name);
    this.#stores.delete(name + copySuffix);
    let store = this.#stores.get(name);
    if (store === undefined) {
      store = new MemoryStore();
      this.#stores.set(name, store);
    }
    const crash = options.crash ?? noCrashPoints;
    const schedule: Schedule = options.schedule ?? ((_step, run) => void Promise.resolve().then(run));
    const engine = new MemoryEngine(store, crash, schedule);
    this.#open.set(name, engine);
    if (visitor !== undefined) showAll(engine, visitor);
    const copies = new MemoryCopies({ stores: this.#stores, open: this.#open, name, engine, crash, schedule });
    return new BufferedBackend({
      engine,
      copies,
      clock: noClock,
      crash,
      commitSeconds: noHistogram,
      onClosed: () => {
        // A backend that outlived its process must not free the name for the one that has it now.
        if (this.#open.get(name) === copies.live) this.#open.delete(name);
      },
    });
  }

  #replace(from: string, to: string): void {
    this.#mustBeClosed(from);
    this.#mustBeClosed(to);
    const store = this.#stores.get(from);
    if (store === undefined) throw new StorageError('backend', 'rename', 'no such store', { from });
    this.#stores.set(to, store);
    this.#stores.delete(from);
  }

  #remove(name: string): void {
    this.#mustBeClosed(name);
    this.#stores.delete(name);
  }

  #mustBeClosed(name: string): void {
    if (this.#open.has(name)) throw new StorageError('backend', 'lock', 'the store is open already', { name });
  }
}

interface MemoryCopiesOptions {
  readonly stores: Map<string, MemoryStore>;
  readonly open: Map<string, MemoryEngine>;
  readonly name: string;
  readonly engine: MemoryEngine;
  readonly crash: CrashPoints;
  readonly schedule: Schedule;
}

/**
 * Copies of one store, as the process makes them that has it open. A process that is gone changes
 * nothing any more.
 */
class MemoryCopies implements Copies {
  readonly #options: MemoryCopiesOptions;
  readonly #copyName: string;
  #store: MemoryStore | undefined;
  #points: CopyCrashPoints | undefined;
  /** The engine that has the name of the store. */
  live: MemoryEngine;

  constructor(options: MemoryCopiesOptions) {
    this.#options = options;
    this.#copyName = options.name + copySuffix;
    this.live = options.engine;
  }

  async create(): Promise<Engine> {
    const { stores, open, crash, schedule } = this.#options;
    this.#store = new MemoryStore();
    this.#points = new CopyCrashPoints(crash);
    const copy = new MemoryEngine(this.#store, this.#points, schedule);
    if (open.get(this.#options.name) !== this.live) return copy;
    stores.set(this.#copyName, this.#store);
    open.set(this.#copyName, copy);
    return copy;
  }

  async install(copy: Engine): Promise<() => Promise<void>> {
    const { stores, open, name } = this.#options;
    const engine = open.get(this.#copyName);
    if (engine === undefined || engine !== copy || this.#store === undefined)
      throw new StorageError('backend', 'rename', 'no such store', { name });
    stores.set(name, this.#store);
    open.set(name, engine);
    this.#forget();
    this.live = engine;
    this.#points?.goLive();
    return () => Promise.resolve();
  }

  async discard(copy: Engine): Promise<void> {
    if (this.#options.open.get(this.#copyName) === copy) this.#forget();
  }

  #forget(): void {
    this.#options.stores.delete(this.#copyName);
    this.#options.open.delete(this.#copyName);
  }
}

function showAll(engine: MemoryEngine, visitor: RowVisitor): void {
  visitRows(engine.cursor(buckets.key, { from: '' }), Number.POSITIVE_INFINITY, (row) => {
    visitor.row(placeOf(Buffer.from(row.key, 'latin1')), placeOf(row.value));
    return true;
  });
  visitor.end();
}

function placeOf(bytes: Buffer): ByteRange {
  return { bytes, at: 0, end: bytes.length };
}
