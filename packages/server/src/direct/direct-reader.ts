/**
 * Serves the gets of an application whose member is in another thread or process, from that member's key table
 * and its store's file. Whatever it cannot prove becomes a request. See docs/internals/direct-reads.md.
 */
import type { Clock, Key, Timer } from '@quorate/base';
import { type LocalRead, type LocalStore, type Pair, type PairPage, storedKeyOf } from '@quorate/client/internal';
import { type Checksum, RowReader, recordOf } from '@quorate/mvcc';
import { type KeyValue, KeyValueSpans, ResponseHeader } from '@quorate/proto';
import { ReadBursts } from '../consensus/read-bursts.ts';
import { isLeaseValid } from '../consensus/read-lease.ts';
import { keyValueOf, textOf } from '../ranges/local-store.ts';
import { KeyTable, type TableEntry, type TableState } from './key-table.ts';
import type { TableGrant, TableRenewal } from './table-publisher.ts';

/** What a reader needs of its host. Failures must be results of undefined. */
export interface TableSource {
  readonly checksum: Checksum;
  openRows(table: Pick<KeyTable, 'revision' | 'rowBufferBytes' | 'inode'>): Promise<RowFile | undefined>;
  /** Asks for the memory at `address`, and receives it once `renew` has made the member send it. */
  map(address: string, renew: () => Promise<unknown>): Promise<MappedTable | undefined>;
}

export interface MappedTable {
  readonly buffer: ArrayBufferLike;
  /** Whether no other process has owned the directory since the table was made. */
  hasSameOwner(): boolean;
  /** The buffer must not be used afterward. */
  unmap(): void;
}

/** The committed rows of a store that another thread is writing. */
export interface RowFile {
  /** Returns a verified row of up to `sizeBytesMax`, which is valid until the next read. */
  read(main: number, sub: number, sizeBytesMax: number): Buffer | undefined;
  /** Whether the member has switched to another file. */
  isReplaced(): boolean;
  close(): void;
}

export interface DirectReaderOptions {
  readonly clock: Clock;
  readonly source: TableSource;
  /** Sends a renewal to the member. */
  readonly renew: (reads: TableRenewal) => Promise<TableGrant>;
  /** Whether the member is in this process, which then holds the lock. */
  readonly isOwner: boolean;
}

type Page = PairPage<Pair | undefined>;

/** A read lease survives the loss of two renewals. */
const renewalIntervalMs = 100;
/** The size of one result, and of all that wait for the event loop, relative to the row buffer. */
const resultShare = 1 / 4;
/** The memory that a pair takes besides its bytes. */
const pairBytes = 128;

export class DirectReader implements LocalStore {
  /** The open streams whose messages no read may overtake. */
  readonly streams: Set<object> = new Set();
  /** The writes in flight that a read must be able to see. */
  writeCount = 0;
  readonly #options: DirectReaderOptions;
  /** Its waiting results are released before a later response or watch event can show a newer value. */
  readonly #bursts: ReadBursts;
  readonly #rowReader: RowReader;
  readonly #spans = new KeyValueSpans();
  readonly #entry: TableEntry = { main: 0, sub: 0, place: 0 };
  #table: KeyTable | undefined;
  #mapped: MappedTable | undefined;
  #file: RowFile | undefined;
  /** Upper bounds on how far the member's clocks are ahead. */
  #offsetMs = 0;
  #wallOffsetMs = 0;
  readonly #memberClock = { wallMs: (): number => this.#options.clock.wallMs() + this.#wallOffsetMs };
  /** The table's message count before the last request that has its response. */
  #receivedCount = Number.NaN;
  /** What the running read may still take. */
  #freeBytes = 0;
  #deferredBytes = 0;
  #reads = { getCount: 0, txnCount: 0, keyCount: 0 };
  /** Renewals continue for as long as there are reads. */
  #renewals: 'idle' | 'running' | 'closed' = 'idle';
  #hasRead = false;
  #timer: Timer | undefined;

  constructor(options: DirectReaderOptions) {
    this.#options = options;
    this.#bursts = new ReadBursts(options.clock);
    this.#rowReader = new RowReader(options.source.checksum);
  }

  /** Load it before a request is sent, and pass it to {@link receivedResponse}. */
  get messageCount(): number {
    return this.#table?.messageCount ?? Number.NaN;
  }

  read(read: LocalRead, prefix: Key, isValuesOnly: boolean): Promise<Page> | undefined {
    if (read.kind === 'range') return undefined;
    // Other callers could see that the header has only a revision, and that this may be outdated.
    if (!isValuesOnly && (read.kind === 'key' || read.revision <= 0 || read.form !== 'text')) return undefined;
    const nowMs = this.#options.clock.nowMs();
    const page = this.#table && this.#tryRead(this.#table, read, prefix, nowMs);
    const result = page && (this.#bursts.admit(nowMs) ? Promise.resolve(page) : this.#defer(page));
    this.#hasRead = true;
    if (this.#renewals === 'idle') void this.#renew();
    return result;
  }

  /** Must be called before a response is delivered. It follows the messages that preceded its request. */
  receivedResponse(messageCount: number): void {
    this.#receivedCount = messageCount;
    this.#bursts.release();
  }

  /** Must be called before the message of a stream is delivered, which takes some microtasks. */
  receivedMessage(): void {
    this.#bursts.release();
    this.#bursts.exhaust();
  }

  /** Releases the table and the file. Later reads are requests. */
  close(): void {
    this.#renewals = 'closed';
    this.#timer?.cancel();
    this.#use(undefined);
  }

  #tryRead(table: KeyTable, read: Exclude<LocalRead, { kind: 'range' }>, prefix: Key, nowMs: number): Page | undefined {
    const state = table.begin();
    if (!isLeaseValid(state, nowMs + this.#offsetMs, this.#memberClock) || this.writeCount > 0) return undefined;
    if (this.streams.size > 0 && state.messageCount !== this.#receivedCount) return undefined;
    const revision = read.kind === 'keys' && read.revision > 0 ? read.revision : state.revision;
    if (revision > state.revision || revision < state.compactRevision) return undefined;
    this.#freeBytes = resultShare * table.rowBufferBytes - this.#deferredBytes;
    const kvs: Page['kvs'] = [];
    for (const name of read.kind === 'key' ? [read.key] : read.keys) {
      if (name.length === 0) return undefined;
      const record = this.#recordOf(table, state, storedKeyOf(prefix, name), revision);
      if (record === 'unknown') return undefined;
      if (record === 'missing') {
        if (read.kind === 'keys') kvs.push(undefined);
      } else if (read.form === 'text') {
        const value = textOf(record, this.#spans.valueAt, this.#spans.valueEnd);
        kvs.push({ key: name, value, modRevision: this.#entry.main });
      } else kvs.push(this.#keyValueOf(record, prefix));
    }
    if (!this.#options.isOwner && this.#mapped?.hasSameOwner() !== true) return undefined;
    this.#reads[read.kind === 'key' ? 'getCount' : 'txnCount']++;
    this.#reads.keyCount += read.kind === 'key' ? 1 : read.keys.length;
    return { header: ResponseHeader.create({ revision: state.revision }), kvs, more: false, count: kvs.length };
  }

  /** Borrows the record of `key` at `revision`, and leaves its position in `#entry` and its fields in `#spans`. */
  #recordOf(table: KeyTable, state: TableState, key: Key, revision: number): Buffer | 'missing' | 'unknown' {
    const entry = this.#entry;
    const found = table.find(table.hashOf(key), state, entry);
    // The table does not know when a key was deleted.
    if (found !== 'found') return revision === state.revision ? found : 'unknown';
    if (entry.main > revision) return 'unknown';
    let row = entry.place === 0 ? undefined : table.bufferedRow(entry.place);
    if (row === undefined || !this.#rowReader.isIntact(entry.main, entry.sub, row))
      row = this.#file?.read(entry.main, entry.sub, this.#freeBytes);
    if (row === undefined) return 'unknown';
    this.#freeBytes -= pairBytes + row.length;
    const record = recordOf(row);
    this.#spans.read(record, 0, record.length);
    const { keyAt, keyEnd } = this.#spans;
    if (this.#freeBytes < 0 || keyEnd - keyAt !== key.length) return 'unknown';
    for (let i = 0; i < key.length; i++) if (record[keyAt + i] !== key.charCodeAt(i)) return 'unknown';
    return record;
  }

  #keyValueOf(record: Buffer, prefix: Key): KeyValue {
    const kv = keyValueOf({ bytes: record, at: 0, end: record.length }, prefix.length);
    // With `thread`, the application may transfer a value's memory to another thread.
    if (this.#options.isOwner) kv.value = Buffer.from(new Uint8Array(kv.value).buffer);
    return kv;
  }

  // A separate method, because its closures would make every read allocate their scope.
  #defer(page: Page): Promise<Page> {
    const sizeBytes = resultShare * this.#table!.rowBufferBytes - this.#deferredBytes - this.#freeBytes;
    this.#deferredBytes += sizeBytes;
    return new Promise((resolve) => {
      this.#bursts.defer(() => {
        this.#deferredBytes -= sizeBytes;
        resolve(page);
      });
    });
  }

  async #renew(): Promise<void> {
    this.#renewals = 'running';
    this.#hasRead = false;
    // Without a grant, reads are requests once the lease has expired.
    const grant = await this.#sendRenewal().catch(() => undefined);
    if (grant !== undefined) await this.#open(grant);
    // It may have been closed while it was opening a table or a file.
    if (this.#renewals !== 'running') return this.close();
    this.#timer = this.#options.clock.after(renewalIntervalMs, () => {
      if (this.#hasRead) void this.#renew();
      else this.#renewals = 'idle';
    });
  }

  readonly #sendRenewal = async (): Promise<TableGrant> => {
    const { clock, renew } = this.#options;
    const [sentMs, sentWallMs, reads] = [clock.nowMs(), clock.wallMs(), this.#reads];
    this.#reads = { getCount: 0, txnCount: 0, keyCount: 0 };
    const grant = await renew(reads);
    if (grant.time === undefined) return grant;
    this.#offsetMs = grant.time.nowMs - sentMs;
    // Wall clocks are rounded down to milliseconds.
    this.#wallOffsetMs = grant.time.wallMs - sentWallMs + 1;
    return grant;
  };

  /** Replaces a table that was dropped, and a file that was replaced. */
  async #open({ buffer, address }: TableGrant): Promise<void> {
    const { source } = this.#options;
    if (this.#renewals === 'closed') return;
    if (this.#table?.isDropped !== false) {
      const mapped = address === undefined ? undefined : await source.map(address, this.#sendRenewal);
      this.#use(buffer ?? mapped?.buffer, mapped);
    }
    if (this.#table === undefined || this.#file?.isReplaced() === false) return;
    const file = await source.openRows(this.#table);
    this.#file?.close();
    this.#file = file;
  }

  /** The file goes with its table, because another table may belong to another history with the same revisions. */
  #use(buffer: ArrayBufferLike | undefined, mapped?: MappedTable): void {
    this.#file?.close();
    this.#file = undefined;
    this.#mapped?.unmap();
    this.#mapped = mapped;
    this.#table = buffer && new KeyTable(buffer);
    this.#receivedCount = Number.NaN;
  }
}
