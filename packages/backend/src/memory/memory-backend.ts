/**
 * An in-memory backend for the simulator, with the same contract and crash behavior as lmdb. Stores
 * outlive the simulated processes that use them. A crash loses staged changes, and may lose commits
 * that were not yet durable, newest first.
 *
 * It is deterministic: the order of events depends only on the calls and on `schedule`.
 */
import { type Clock, type CrashPoints, type Histogram, noCrashPoints, StorageError, silentMeter } from '@quorate/base';
import type { Backend, BackendFactory, ByteRange, OpenScan, RowVisitor } from '../backend.ts';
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
  /** Calls `run` when a commit step completes. Defaults to the next microtask. */
  readonly schedule?: Schedule;
  /** The part of each removed row that stays in use until a defragmentation. Defaults to 0. */
  readonly gapFraction?: number | undefined;
}

/** Name suffix of a defragmentation copy. */
const copySuffix = '.defrag';

/** A stopped clock, because commit durations are not measured in memory. */
const noClock: Clock = {
  nowMs: () => 0,
  wallMs: () => 0,
  after: () => ({ cancel: () => {} }),
  soon: () => {},
};

const noHistogram: Histogram = silentMeter.histogram({ name: '', help: '' }, []);

/** Holds in-memory stores that outlive simulated processes. */
export class MemoryBackendFactory implements BackendFactory {
  readonly #stores = new Map<string, MemoryStore>();
  readonly #open = new Map<string, MemoryEngine>();
  readonly #defaultProcess: BackendFactory;

  /** `options` apply when the factory is used directly instead of through {@link forProcess}. */
  constructor(options: MemoryProcessOptions = {}) {
    this.#defaultProcess = this.forProcess(options);
  }

  /** Returns a factory for one simulated process, with its own crash points and schedule. */
  forProcess(options: MemoryProcessOptions): BackendFactory {
    return {
      open: async (name, reading) => this.#openStore(name, options, reading?.visitor),
      exists: async (name) => this.#stores.has(name),
      replace: async (from, to) => this.#replace(from, to),
      remove: async (name) => this.#remove(name),
    };
  }

  open(name: string, reading?: OpenScan): Promise<Backend> {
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

  /** The names of all stores. */
  get names(): string[] {
    return [...this.#stores.keys()];
  }

  /** Returns what a snapshot of the volume would hold: the durable commits of all stores, including open ones. */
  durableCopy(): MemoryBackendFactory {
    const copy = new MemoryBackendFactory();
    for (const [name, store] of this.#stores) copy.#stores.set(name, store.durableCopy());
    return copy;
  }

  /**
   * Simulates a crash, which discards staged changes. `keepUnflushed` is how many of the oldest
   * commits that were done but not durable survive: true keeps all, like a process crash, and false
   * or 0 keeps none, like the worst power failure. Open backends become inert, and their promises
   * never settle.
   */
  crash({ keepUnflushed }: { readonly keepUnflushed: boolean | number }): void {
    const keep = keepUnflushed === true ? Number.POSITIVE_INFINITY : Number(keepUnflushed);
    for (const engine of this.#open.values()) engine.die();
    for (const store of this.#stores.values()) store.losePower(keep);
    this.#open.clear();
  }

  #openStore(name: string, options: MemoryProcessOptions, visitor: RowVisitor | undefined): Backend {
    this.#assertClosed(name);
    this.#stores.delete(name + copySuffix);
    let store = this.#stores.get(name);
    if (store === undefined) {
      store = new MemoryStore();
      this.#stores.set(name, store);
    }
    store.gapFraction = options.gapFraction ?? 0;
    const crash = options.crash ?? noCrashPoints;
    const schedule: Schedule = options.schedule ?? ((_step, run) => void Promise.resolve(undefined).then(run));
    const engine = new MemoryEngine(store, crash, schedule);
    this.#open.set(name, engine);
    if (visitor !== undefined) visitAll(engine, visitor);
    const copies = new MemoryCopies({ stores: this.#stores, open: this.#open, name, engine, crash, schedule });
    return new BufferedBackend({
      engine,
      copies,
      clock: noClock,
      crash,
      commitSeconds: noHistogram,
      onClosed: () => {
        // A backend of a crashed process must not release a name that its successor now holds.
        if (this.#open.get(name) === copies.live) this.#open.delete(name);
      },
    });
  }

  #replace(from: string, to: string): void {
    this.#assertClosed(from);
    this.#assertClosed(to);
    const store = this.#stores.get(from);
    if (store === undefined) throw new StorageError('backend', 'rename', 'no such store', { from });
    this.#stores.set(to, store);
    this.#stores.delete(from);
  }

  #remove(name: string): void {
    this.#assertClosed(name);
    this.#stores.delete(name);
  }

  #assertClosed(name: string): void {
    if (this.#open.has(name)) throw new StorageError('backend', 'lock', 'the store is already open', { name });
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
 * Creates defragmentation copies of an in-memory store. It has no effect once its process has
 * crashed.
 */
class MemoryCopies implements Copies {
  readonly #options: MemoryCopiesOptions;
  readonly #copyName: string;
  #store: MemoryStore | undefined;
  #points: CopyCrashPoints | undefined;
  /** The engine that currently holds the store's name. */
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
    this.#store.gapFraction = stores.get(this.#options.name)!.gapFraction;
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

function visitAll(engine: MemoryEngine, visitor: RowVisitor): void {
  visitRows(engine.cursor(buckets.key, { from: '' }), Number.POSITIVE_INFINITY, (row) => {
    visitor.row(byteRangeOf(Buffer.from(row.key, 'latin1')), byteRangeOf(row.value));
    return true;
  });
  visitor.end();
}

function byteRangeOf(bytes: Buffer): ByteRange {
  return { bytes, at: 0, end: bytes.length };
}
