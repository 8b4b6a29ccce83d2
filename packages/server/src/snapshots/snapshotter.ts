/**
 * Creates snapshots for lagging members, and receives and installs snapshots from the leader. A
 * received snapshot is written alongside the live store and made durable before Raft sees it. It
 * replaces the live store only after the WAL records it, so a crash at any point leaves either the
 * old or the new state:
 *
 * 1. Durably write the rows and then a completion marker to `db.next`. After a crash, startup
 *    deletes it.
 * 2. Pass MSG_SNAP to Raft, which accepts it.
 * 3. Sync a snapshot record to the WAL. After a crash, startup finishes the installation.
 * 4. Replace `db` with `db.next`. After a crash, old WAL segments are released later.
 * 5. Drop the log before the snapshot.
 */

import { readConsistentIndex } from '@quorate/apply';
import { type Backend, type BackendFactory, buckets } from '@quorate/backend';
import {
  type Clock,
  type ClusterId,
  type CrashPoints,
  Deferred,
  type DiskRetry,
  formatId,
  type Histogram,
  invariant,
  isDiskFull,
  type Logger,
  type Meter,
  noDiskRetry,
  withDiskRetry,
} from '@quorate/base';
import { IndexRestore } from '@quorate/mvcc';
import { ConfState, Header, type Message, SnapshotMetadata } from '@quorate/proto';
import { storeName } from '../common/corruption-marker.ts';
import type { SnapshotChunks } from '../peers/peer-transport.ts';
import { BulkCommits } from './bulk-commits.ts';
import { type Checksum, encodeSnapshot, SnapshotDecoder, type SnapshotRow } from './snapshot-codec.ts';
import { backendSnapshotDuration, SnapshotMetrics } from './snapshot-metrics.ts';
import { verifiedView } from './verified-view.ts';

export { storeName };
/** File name of the store being received. */
export const nextStoreName = 'db.next';

/**
 * Key of the completion marker, written last to the meta bucket. Its value is the decimal index.
 */
const completeKey = 'snapshotComplete';
const formatVersion = 1;

/**
 * The key index is built while rows arrive, because rereading them during installation would block
 * the member. This second index costs memory per row, so it is skipped if there are more than
 * `countMax` rows that average fewer than `bytes`.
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
  /** Yields to other work between steps. */
  readonly pause: () => Promise<void>;
  /** Called if the store being sent turns out to be corrupt. */
  readonly onFatal: (error: unknown) => void;
}

/**
 * State of `db.next`, which only this class modifies. Raft's response to an offer may arrive before
 * or after the installation:
 *
 *   idle → receiving → offered → idle      rejected by Raft, or installed
 *              └→ idle                     incomplete, or superseded by another snapshot
 */
type Phase =
  /** Unused. Any contents are garbage. */
  | { readonly at: 'idle' }
  /** Being written by `incoming`. */
  | { readonly at: 'receiving'; readonly incoming: IncomingSnapshot }
  /** Complete and offered to Raft, which may or may not have responded. */
  | { readonly at: 'offered'; readonly incoming: IncomingSnapshot }
  /** The member has stopped. The next startup inspects the store. */
  | { readonly at: 'stopped' };

export class Snapshotter {
  readonly #options: SnapshotterOptions;
  readonly #metrics: SnapshotMetrics;
  readonly #duration: Histogram;
  #phase: Phase = { at: 'idle' };

  constructor(options: SnapshotterOptions) {
    this.#options = options;
    this.#metrics = new SnapshotMetrics(options.clock, options.meter);
    this.#duration = backendSnapshotDuration(options.meter);
  }

  /** Whether a snapshot is arriving or waiting to be installed. */
  get isReceiving(): boolean {
    return this.#phase.at === 'receiving' || this.#phase.at === 'offered';
  }

  /**
   * Opens a view of `backend`, and returns the encoded snapshot and its message. The snapshot's
   * index is at least the one that Raft requested. The view is closed when the stream ends, and by
   * `close`, which covers a stream that is never read.
   */
  async prepare(
    message: Message,
    backend: Backend,
  ): Promise<{ message: Message; chunks: SnapshotChunks; close(): void }> {
    const { clock, clusterId, crash } = this.#options;
    const startedMs = clock.nowMs();
    crash.hit('snapshotBeforeCreate');
    const view = verifiedView(await backend.openView('member'), this.#options);
    const { index, term, confState } = readConsistentIndex(view);
    invariant(
      index >= (message.snapshot?.metadata?.index ?? 0),
      'the snapshot is older than the index that Raft requested',
      { index },
    );
    const header = Header.create({
      format: formatVersion,
      clusterId,
      index,
      term,
      confState: ConfState.encode(confState),
    });
    const metadata = SnapshotMetadata.create({ confState, index, term });
    const complete: Message = { ...message, snapshot: { data: Buffer.alloc(0), metadata } };
    const close = (): void => {
      view.close();
      this.#duration.observe((clock.nowMs() - startedMs) / 1_000);
    };
    return {
      message: complete,
      chunks: closing(encodeSnapshot(view, header, this.#options), close),
      close: () => view.close(),
    };
  }

  /**
   * Durably stores a received snapshot and passes it to Raft through `offer`, which resolves with
   * whether Raft accepted it. Cleans up and rejects if the stream is incomplete, or if another
   * transfer begins, since the first sender may be gone. No other snapshot is received until an
   * accepted one is installed.
   */
  async receive(message: Message, chunks: SnapshotChunks, offer: () => Promise<boolean>): Promise<void> {
    const incoming = await this.#begin(message.term);
    let isAccepted = false;
    try {
      incoming.index = await this.#metrics.saving(() => this.#receiveInto(message, incoming.untilEnded(chunks)));
      this.#phase = { at: 'offered', incoming };
      isAccepted = await offer();
      if (!isAccepted) await this.discardReceived();
    } finally {
      // For an accepted snapshot, swap() resets the phase, and may already have done so.
      if (!isAccepted) this.#phase = { at: 'idle' };
      incoming.over.resolve();
    }
  }

  /** Aborts and supersedes the transfer in progress, unless its sender has a higher term. */
  async #begin(term: number): Promise<IncomingSnapshot> {
    while (this.#phase.at === 'receiving') {
      const { incoming } = this.#phase;
      if (incoming.term > term) throw new Error('a newer leader is sending a snapshot');
      await incoming.end('superseded by another snapshot');
    }
    if (this.#phase.at === 'offered') throw new Error('a received snapshot is being installed');
    if (this.#phase.at === 'stopped') throw new Error('the member is stopping');
    const incoming = new IncomingSnapshot(term);
    this.#phase = { at: 'receiving', incoming };
    return incoming;
  }

  /**
   * Aborts the transfer in progress and rejects new ones. No store is touched after it resolves.
   */
  async stop(): Promise<void> {
    while (this.#phase.at === 'receiving') await this.#phase.incoming.end('the member is stopping');
    if (this.#phase.at === 'offered') await this.#phase.incoming.over.promise;
    this.#phase = { at: 'stopped' };
  }

  async #receiveInto(message: Message, chunks: SnapshotChunks): Promise<IndexRestore | undefined> {
    const { backends, checksum, crash, logger, pause } = this.#options;
    const metadata = message.snapshot?.metadata;
    invariant(metadata !== undefined, 'snapshot message without metadata');
    await backends.remove(nextStoreName);
    const next = await backends.open(nextStoreName);
    let index: IndexRestore | undefined;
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
      index = sink.index;
    } catch (error) {
      // The staged rows are discarded anyway, and the partial store may be what fills the disk.
      await next.close().catch((closeError: unknown) => {
        if (!isDiskFull(closeError)) throw closeError;
      });
      await backends.remove(nextStoreName);
      throw error;
    }
    await next.close();
    logger.info('received a snapshot', { index: metadata.index, term: metadata.term, from: formatId(message.from) });
    return index;
  }

  /** Sets the in-progress gauge while `install` runs. */
  installing(install: () => Promise<void>): Promise<void> {
    return this.#metrics.applying(install);
  }

  /**
   * Replaces the live store, which must be closed, with the snapshot at `index`, and removes the
   * completion marker. Resolves with the key index if one was built during the transfer.
   */
  async swap(index: number, retry: DiskRetry = noDiskRetry): Promise<IndexRestore | undefined> {
    const { backends, crash } = this.#options;
    const known = this.#phase.at === 'offered' ? this.#phase.incoming.index : undefined;
    crash.hit('snapshotBeforeSwap');
    const received = await withDiskRetry(retry, () => this.receivedIndex());
    invariant(received === index, 'the received snapshot is not the one that Raft accepted', { received, index });
    await backends.replace(nextStoreName, storeName);
    await withDiskRetry(retry, async () => {
      const live = await backends.open(storeName);
      live.remove(buckets.meta, completeKey);
      await live.close();
    });
    crash.hit('snapshotAfterSwap');
    this.#phase = { at: 'idle' };
    return known;
  }

  /** Returns the index of the received snapshot, or undefined if it is absent or incomplete. */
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

  /** Deletes a received snapshot that will not be installed. */
  async discardReceived(): Promise<void> {
    await this.#options.backends.remove(nextStoreName);
  }
}

/** An incoming snapshot transfer. */
class IncomingSnapshot {
  /** Term of the sending leader. */
  readonly term: number;
  readonly over: Deferred<void> = new Deferred();
  /** The snapshot's key index, set once the transfer completes. */
  index: IndexRestore | undefined;
  #endedBy: Error | undefined;
  #interrupt: (reason: Error) => void = () => {};

  constructor(term: number) {
    this.term = term;
  }

  /** Aborts the transfer unless all chunks have arrived. Resolves once it has settled. */
  end(reason: string): Promise<void> {
    this.#endedBy ??= new Error(reason);
    this.#interrupt(this.#endedBy);
    return this.over.promise;
  }

  /**
   * Forwards chunks until the transfer is aborted, without waiting for a sender that may be gone.
   */
  async *untilEnded(chunks: SnapshotChunks): AsyncGenerator<Buffer> {
    const rest = chunks[Symbol.asyncIterator]();
    try {
      for (;;) {
        // Racing every chunk against one shared promise would retain all chunks in memory.
        const next = await new Promise<IteratorResult<Buffer>>((resolve, reject) => {
          this.#interrupt = reject;
          if (this.#endedBy !== undefined) reject(this.#endedBy);
          else rest.next().then(resolve, reject);
        });
        if (next.done === true) return;
        yield next.value;
      }
    } finally {
      // Not awaited: return() settles only after the pending chunk, which may never arrive.
      rest.return?.().catch(() => {});
    }
  }
}

interface SinkOptions {
  readonly clusterId: ClusterId;
  readonly metadata: SnapshotMetadata;
  readonly checksum: Checksum;
}

/** Writes rows to the store and verifies that the snapshot matches its Raft message. */
class StoreSink {
  readonly #store: Backend;
  readonly #options: SinkOptions;
  /** The key index being built, or undefined if it is deferred until installation. */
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

  /**
   * Verifies, after the last row, that the store's consistent index matches the snapshot metadata.
   */
  finish(): void {
    const { metadata } = this.#options;
    const { index, term } = readConsistentIndex(this.#store);
    if (index !== metadata.index || term !== metadata.term) {
      throw new Error('the consistent index in the snapshot does not match its header');
    }
    this.index?.end();
  }
}

async function* closing(chunks: SnapshotChunks, close: () => void): AsyncGenerator<Buffer> {
  try {
    for await (const chunk of chunks) yield chunk;
  } finally {
    close();
  }
}
