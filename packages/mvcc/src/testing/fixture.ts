/** A test fixture with a store on an in-memory backend. */
import { type Backend, MemoryBackendFactory } from '@quorate/backend';
import {
  type CrashPointName,
  type CrashPoints,
  type Key,
  noCrashPoints,
  SimulatedCrash,
  silentLogger,
  silentMeter,
} from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { KeyValue } from '@quorate/proto';
import { IndexRestore, type SavedIndex } from '../index-restore.ts';
import { Store } from '../store.ts';
import { type CompactionOptions, type LeaseAttachments, noLeases, type ReadTxn, type StoreOptions } from '../types.ts';
import { crc32c } from './crc32c.ts';

export interface FixtureOptions {
  readonly compaction?: Partial<CompactionOptions>;
  readonly leases?: LeaseAttachments;
  readonly crash?: CrashPoints;
}

export class Fixture {
  readonly clock: ManualClock = new ManualClock();
  readonly fatals: unknown[] = [];
  backend!: Backend;
  store!: Store;
  readonly #disk = new MemoryBackendFactory();
  options: FixtureOptions;

  private constructor(options: FixtureOptions) {
    this.options = options;
  }

  static async open(options: FixtureOptions = {}): Promise<Fixture> {
    const fixture = new Fixture(options);
    fixture.backend = await fixture.#disk.open('db');
    await fixture.reopen();
    return fixture;
  }

  /** Commits what is staged and waits for it. */
  async commit(): Promise<void> {
    await this.backend.commit().durable;
  }

  /** Opens a store on the backend, including staged rows. `known` is a prebuilt or saved index. */
  async reopen(known?: IndexRestore | SavedIndex): Promise<Store> {
    const options: StoreOptions = {
      backend: this.backend,
      clock: this.clock,
      logger: silentLogger,
      meter: silentMeter,
      crash: this.options.crash ?? noCrashPoints,
      leases: this.options.leases ?? noLeases,
      checksum: crc32c,
      compaction: this.options.compaction,
      onFatal: (error) => this.fatals.push(error),
    };
    const opening = Store.open(options, known);
    this.store = await this.clock.settle(opening);
    return this.store;
  }

  /**
   * Simulates a crash that loses uncommitted rows, then reopens the store. `written` supplies a
   * previously saved index.
   */
  async crash(written?: () => SavedIndex | undefined): Promise<Store> {
    this.clock.forget();
    this.#disk.crash({ keepUnflushed: true });
    if (written === undefined) return this.openAsAtStart();
    this.backend = await this.#disk.open('db');
    return this.reopen(written());
  }

  /** Reopens the store as at startup, building the index while the backend opens. */
  async openAsAtStart(): Promise<Store> {
    const indexRestore = new IndexRestore(crc32c);
    this.backend = await this.#disk.open('db', { visitor: indexRestore });
    return this.reopen(indexRestore);
  }

  /** Returns copies of the pieces of the current index. */
  savedPieces(): Buffer[] {
    const image = this.store.imageOfIndex()!;
    const pieces: Buffer[] = [];
    for (const piece of image.pieces) if (piece !== undefined) pieces.push(Buffer.from(piece));
    image.end(true);
    return pieces;
  }

  put(key: Key, value = '', lease = 0n): number {
    const txn = this.store.write();
    const revision = txn.put(key, Buffer.from(value), lease);
    txn.end();
    return revision;
  }

  delete(key: Key, end: Key = ''): number {
    const txn = this.store.write();
    const count = txn.deleteRange(key, end);
    txn.end();
    return count;
  }

  /** Returns the pairs in a range as `key=value` strings. */
  values(key: Key, end: Key = '', revision = 0, txn: ReadTxn = this.store.read()): string[] {
    return decode(txn.range(key, end, { revision }).rows).map((kv) => `${kv.key.toString('latin1')}=${kv.value}`);
  }
}

export function decode(rows: readonly Buffer[]): KeyValue[] {
  return rows.map((row) => KeyValue.decode(row));
}

/** Joins rows into a string for fast comparison. */
export function text(rows: readonly Buffer[]): string {
  return rows.map((row) => row.toString('latin1')).join('|');
}

/** Crash points that throw when the armed one is hit for the n-th time. */
export class ArmedCrash implements CrashPoints {
  #name: CrashPointName | undefined;
  #left = 0;

  arm(name: CrashPointName, times = 1): void {
    this.#name = name;
    this.#left = times;
  }

  hit(name: CrashPointName): void {
    if (name === this.#name && --this.#left === 0) throw new SimulatedCrash(name);
  }
}
