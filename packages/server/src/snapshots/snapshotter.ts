/**
 * Receives snapshots and puts them in the place of the store, and reads the state for those that
 * are sent, which `snapshot-codec.ts` cuts into frames; backups are made in `backup-stream.ts`. A
 * received state is built beside the live one, made durable, and only then handed to raft; it
 * becomes the live one after the WAL says so. A crash between any two steps leaves the old state
 * or the new one:
 *
 *   1. rows into the store `db.next`, then its completion mark, durable          crash: junk, removed at the next start
 *   2. MSG_SNAP to raft, which accepts it
 *   3. snapshot mark into the WAL, synced                                        crash: the next start finishes from here
 *   4. `db.next` takes the place of `db`                                         crash: old WAL segments are released later
 *   5. the log before the snapshot is dropped
 */

import { readConsistentIndex } from '@quorate/apply';
import { type Backend, type BackendFactory, type BackendView, buckets } from '@quorate/backend';
import {
  type Clock,
  type ClusterId,
  type CrashPoints,
  Deferred,
  formatId,
  invariant,
  type Logger,
  type Meter,
} from '@quorate/base';
import { IndexRestore } from '@quorate/mvcc';
import { ConfState, Header, type Message, SnapshotMetadata } from '@quorate/proto';
import type { SnapshotChunks } from '../peers/peer-transport.ts';
import { BulkCommits } from './bulk-commits.ts';
import { type Checksum, encodeSnapshot, SnapshotDecoder, type SnapshotRow } from './snapshot-codec.ts';
import { SnapshotMetrics } from './snapshot-metrics.ts';
import { verifiedView } from './verified-view.ts';

/** Names of the live store and of the one being received, within the member's directory. */
export const storeName = 'db';
export const nextStoreName = 'db.next';

/** Row in the meta bucket of a received store, written last: its index as decimal text. */
const completeKey = 'snapshotComplete';
const formatVersion = 1;

/**
 * The key index is built from the rows as they come, beside the one in use: else all of them are
 * read again while the member can do nothing else. It takes memory by the number of rows, so not
 * when there are more than so many of fewer bytes.
 */
const smallRows = { countMax: 100_000, bytes: 1_000 } as const;

export interface SnapshotterOptions {
  readonly backends: BackendFactory;
  readonly clusterId: ClusterId;
  readonly checksum: Checksum;
  readonly crash: CrashPoints;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly meter: Meter;
  /** Lets other work run between two slices. */
  readonly pause: () => Promise<void>;
  /** Called for damage in the state that is sent. */
  readonly onFatal: (error: unknown) => void;
}

/**
 * The state of the store `db.next`. It changes here only, and raft's answer to an offer may come
 * before or after the installation:
 *
 *   idle → receiving → offered → idle      raft refused it, or it took the place of the live store
 *              └→ idle                     the stream was not whole, or another one took its place
 */
type Phase =
  /** Unused; its contents are junk. */
  | { readonly at: 'idle' }
  /** Being written by `reception`. */
  | { readonly at: 'receiving'; readonly reception: Reception }
  /** Whole. `reception` waits for raft's answer, or has it. */
  | { readonly at: 'offered'; readonly reception: Reception }
  /** For the next start to look at. */
  | { readonly at: 'stopped' };

export class Snapshotter {
  readonly #options: SnapshotterOptions;
  readonly #metrics: SnapshotMetrics;
  #phase: Phase = { at: 'idle' };

  constructor(options: SnapshotterOptions) {
    this.#options = options;
    this.#metrics = new SnapshotMetrics(options.clock, options.meter);
  }

  /**
   * Opens a view of `backend` and returns the message a lagging member needs, with the index the
   * view stands at (which is at or above the one raft asked for), and the encoded state. The view
   * closes when the stream ends, however it ends.
   */
  async prepare(message: Message, backend: Backend): Promise<{ message: Message; chunks: SnapshotChunks }> {
    const { clusterId, crash } = this.#options;
    crash.hit('snapshotBeforeCreate');
    const view = verifiedView(await backend.openView('member'), this.#options);
    const { index, term, confState } = readConsistentIndex(view);
    invariant(index >= (message.snapshot?.metadata?.index ?? 0), 'the snapshot is older than the index that Raft requested', { index });
    const header = Header.create({
      format: formatVersion,
      clusterId,
      index,
      term,
      confState: ConfState.encode(confState),
    });
    const metadata = SnapshotMetadata.create({ confState, index, term });
    const complete: Message = { ...message, snapshot: { data: Buffer.alloc(0), metadata } };
    return { message: complete, chunks: closing(encodeSnapshot(view, header, this.#options), view) };
  }

  /**
   * Builds the received state beside the live one, makes it durable and gives it to raft through
   * `offer`, which resolves with whether raft took it. Rejects, leaving nothing behind, when the
   * stream is not whole, and when another one begins: its sender knows why, the former one may be
   * gone. Until a state that was taken is in place no other is received.
   */
  async receive(message: Message, chunks: SnapshotChunks, offer: () => Promise<boolean>): Promise<void> {
    const reception = await this.#begin(message.term);
    let isTaken = false;
    try {
      reception.index = await this.#metrics.saving(() => this.#receiveInto(message, reception.untilEnded(chunks)));
      this.#phase = { at: 'offered', reception };
      isTaken = await offer();
      if (!isTaken) await this.discardReceived();
    } finally {
      // One that was taken is for swap() to settle, which may have done so by now.
      if (!isTaken) this.#phase = { at: 'idle' };
      reception.over.resolve();
    }
  }

  /** Ends the reception under way and takes its place, unless a later leader is the sender. */
  async #begin(term: number): Promise<Reception> {
    while (this.#phase.at === 'receiving') {
      const { reception } = this.#phase;
      if (reception.term > term) throw new Error('a newer leader is sending a snapshot');
      await reception.end('superseded by another snapshot');
    }
    if (this.#phase.at === 'offered') throw new Error('a received snapshot is being installed');
    if (this.#phase.at === 'stopped') throw new Error('the member is stopping');
    const reception = new Reception(term);
    this.#phase = { at: 'receiving', reception };
    return reception;
  }

  /**
   * Ends the reception under way, and receives nothing any more. Once it resolves, the stores are
   * left alone.
   */
  async stop(): Promise<void> {
    while (this.#phase.at === 'receiving') await this.#phase.reception.end('the member is stopping');
    if (this.#phase.at === 'offered') await this.#phase.reception.over.promise;
    this.#phase = { at: 'stopped' };
  }

  async #receiveInto(message: Message, chunks: SnapshotChunks): Promise<IndexRestore | undefined> {
    const { backends, checksum, crash, logger, pause } = this.#options;
    const metadata = message.snapshot?.metadata;
    invariant(metadata !== undefined, 'snapshot message without metadata');
    await backends.remove(nextStoreName);
    const next = await backends.open(nextStoreName);
    try {
      const sink = new StoreSink(next, { clusterId: this.#options.clusterId, metadata, checksum });
      const decoder = new SnapshotDecoder(sink, checksum);
      const commits = new BulkCommits(next);
      for await (const chunk of chunks) {
        await pause();
        decoder.push(chunk);
        await commits.staged();
        crash.hit('snapshotMidReceive');
      }
      decoder.finish();
      sink.finish();
      next.put(buckets.meta, completeKey, Buffer.from(String(metadata.index), 'latin1'));
      await this.#metrics.syncing(() => commits.finish());
      crash.hit('snapshotAfterReceiveSync');
      await next.close();
      logger.info('received a snapshot', { index: metadata.index, term: metadata.term, from: formatId(message.from) });
      return sink.index;
    } catch (error) {
      await next.close();
      await backends.remove(nextStoreName);
      throw error;
    }
  }

  /** Shows that a received state takes the place of the live one while `install` runs. */
  installing(install: () => Promise<void>): Promise<void> {
    return this.#metrics.applying(install);
  }

  /**
   * Puts the received state of `index` in the place of the live one, which must be closed. Its mark
   * goes: it has done its work. Resolves with the index of its rows, if there is one.
   */
  async swap(index: number): Promise<IndexRestore | undefined> {
    const { backends, crash } = this.#options;
    const known = this.#phase.at === 'offered' ? this.#phase.reception.index : undefined;
    crash.hit('snapshotBeforeSwap');
    const received = await this.receivedIndex();
    invariant(received === index, 'the received snapshot is not the one that Raft accepted', { received, index });
    await backends.replace(nextStoreName, storeName);
    const live = await backends.open(storeName);
    live.remove(buckets.meta, completeKey);
    await live.close();
    crash.hit('snapshotAfterSwap');
    this.#phase = { at: 'idle' };
    return known;
  }

  /**
   * Index of a wholly received state that waits beside the live one; undefined when there is none
   * or it is not whole.
   */
  async receivedIndex(): Promise<number | undefined> {
    const { backends } = this.#options;
    if (!(await backends.exists(nextStoreName))) return undefined;
    const next = await backends.open(nextStoreName);
    try {
      const mark = next.get(buckets.meta, completeKey);
      return mark === undefined ? undefined : Number(mark.toString('latin1'));
    } finally {
      await next.close();
    }
  }

  /** Removes a received state that nothing refers to. */
  async discardReceived(): Promise<void> {
    await this.#options.backends.remove(nextStoreName);
  }
}

/** A state on its way in. */
class Reception {
  /** Of the leader that sends it. */
  readonly term: number;
  readonly over: Deferred<void> = new Deferred();
  /** Of the keys in the state, once that is whole. */
  index: IndexRestore | undefined;
  #endedBy: Error | undefined;
  #interrupt: (reason: Error) => void = () => {};

  constructor(term: number) {
    this.term = term;
  }

  /** Resolves when it is over. One that is whole by now goes on. */
  end(reason: string): Promise<void> {
    this.#endedBy ??= new Error(reason);
    this.#interrupt(this.#endedBy);
    return this.over.promise;
  }

  /**
   * Passes chunks on until the end; does not wait for the next one then: its sender may have
   * vanished.
   */
  async *untilEnded(chunks: SnapshotChunks): AsyncGenerator<Buffer> {
    const rest = chunks[Symbol.asyncIterator]();
    try {
      for (;;) {
        // Not a race with one promise for all chunks: that would keep them all in memory.
        const next = await new Promise<IteratorResult<Buffer>>((resolve, reject) => {
          this.#interrupt = reject;
          if (this.#endedBy !== undefined) reject(this.#endedBy);
          else rest.next().then(resolve, reject);
        });
        if (next.done === true) return;
        yield next.value;
      }
    } finally {
      // Answered when the chunk under way is, if ever.
      rest.return?.().catch(() => {});
    }
  }
}

interface SinkOptions {
  readonly clusterId: ClusterId;
  readonly metadata: SnapshotMetadata;
  readonly checksum: Checksum;
}

/** Writes rows into the store and checks that the stream says what the message said. */
class StoreSink {
  readonly #store: Backend;
  readonly #options: SinkOptions;
  /** Of the keys; undefined when it is better made later. */
  index: IndexRestore | undefined;
  #keyRows = 0;
  #keyBytes = 0;

  constructor(store: Backend, options: SinkOptions) {
    this.#store = store;
    this.#options = options;
    this.index = new IndexRestore(options.checksum);
  }

  onHeader(header: Header): void {
    if (header.format !== formatVersion) throw new Error(`unknown snapshot format ${header.format}`);
    const { clusterId, metadata } = this.#options;
    if (header.clusterId !== clusterId) throw new Error('the snapshot belongs to another cluster');
    if (header.index !== metadata.index || header.term !== metadata.term) {
      throw new Error('the snapshot header does not match the index and term of its Raft message');
    }
  }

  onRows(rows: readonly SnapshotRow[]): void {
    for (const row of rows) {
      this.#store.put(row.bucket, row.key, row.value);
      if (row.bucket === buckets.key && this.index !== undefined) this.#indexRow(row);
    }
  }

  #indexRow(row: SnapshotRow): void {
    this.#keyRows++;
    this.#keyBytes += row.value.length;
    const isWorth = this.#keyRows <= smallRows.countMax || this.#keyBytes >= smallRows.bytes * this.#keyRows;
    if (isWorth) this.index!.take(row);
    else this.index = undefined;
  }

  /** All rows are here. The state inside must stand at the index outside. */
  finish(): void {
    const { metadata } = this.#options;
    const { index, term } = readConsistentIndex(this.#store);
    if (index !== metadata.index || term !== metadata.term) {
      throw new Error('the consistent index in the snapshot does not match its header');
    }
    this.index?.end();
  }
}

async function* closing(chunks: SnapshotChunks, view: BackendView): AsyncGenerator<Buffer> {
  try {
    for await (const chunk of chunks) yield chunk;
  } finally {
    view.close();
  }
}
