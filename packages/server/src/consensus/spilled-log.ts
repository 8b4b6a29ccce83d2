/**
 * Spills log entries retained for lagging members to disk, because clients may write more than fits
 * in memory before such a member catches up. Entries are written in order, read ahead in pages, and
 * freed when no member needs them. The files are only an optimization: without them, the member
 * gets a snapshot. They are unlinked on creation, so they disappear with the process.
 */
import { type Disk, type DiskFile, invariant, type Logger } from '@quorate/base';
import { Entry } from '@quorate/proto';

/** Name that a spill file has in the member's directory until it is unlinked. */
const fileName = 'log.kept';
/** Bytes encoded per step and read per I/O. A larger entry is never split. */
const pageBytes = 2 * 1024 * 1024;
/** Maximum number of cached pages: two each for two members. */
const pagesMax = 4;
/** Space is freed only file by file, so one file takes at most this part of the budget. */
const fileBudgetFraction = 1 / 8;
const fileBytesLimit = 256 * 1024 * 1024;
/** Size of the length prefix of each entry. */
const lengthBytes = 4;

export interface SpilledLogOptions {
  readonly disk: Disk;
  readonly logger: Logger;
  /** Yields to other work between steps. */
  readonly pause: () => Promise<void>;
  /** Called when a file cannot be written or read. All spilled entries are then lost. */
  readonly onFailure: () => void;
}

/** A cached run of consecutive entries. */
interface Page {
  readonly from: number;
  readonly entries: readonly Entry[];
}

interface SpillFile {
  readonly file: DiskFile;
  /** The first index and file offset of each page. */
  readonly pages: { readonly from: number; readonly position: number }[];
  sizeBytes: number;
  last: number;
}

export class SpilledLog {
  readonly #options: SpilledLogOptions;
  #files: SpillFile[] = [];
  #pages: Page[] = [];
  #isReading = false;

  constructor(options: SpilledLogOptions) {
    this.#options = options;
  }

  /** Total size of the spill files. */
  get sizeBytes(): number {
    return this.#files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  }

  /** Returns the size of the entries from `index` on, rounded up to whole pages. */
  bytesFrom(index: number): number {
    let bytes = 0;
    for (const { last, pages, sizeBytes } of this.#files) {
      if (last >= index) bytes += sizeBytes - (pages.findLast(({ from }) => from <= index)?.position ?? 0);
    }
    return bytes;
  }

  /** Disk space needed to retain the entries from `index` on: their files, in full. */
  diskBytesFrom(index: number): number {
    return this.#files.reduce((sum, { last, sizeBytes }) => (last >= index ? sum + sizeBytes : sum), 0);
  }

  /**
   * Appends entries, in files sized for a total of `budgetBytes`. Resolves with false if the write
   * fails or the entries are no longer needed.
   */
  async add(entries: readonly Entry[], budgetBytes: number): Promise<boolean> {
    const fileBytesMax = Math.min(fileBytesLimit, budgetBytes * fileBudgetFraction);
    const { pause } = this.#options;
    const files = this.#files;
    let spill: SpillFile | undefined;
    try {
      for (let at = 0; at < entries.length; ) {
        const from = entries[at]!.index;
        spill = await this.#fileFor(from, fileBytesMax);
        const page = encodePage(entries, at);
        await spill.file.write(spill.sizeBytes, page.bytes);
        if (!this.#holds(files, spill)) return false;
        spill.pages.push({ from, position: spill.sizeBytes });
        spill.sizeBytes += page.bytes.length;
        spill.last = entries[page.end - 1]!.index;
        at = page.end;
        await pause();
      }
      return true;
    } catch (error) {
      if (this.#holds(files, spill)) this.#fail(error);
      return false;
    }
  }

  /**
   * Returns the cached prefix of the entries [lo, hi), which may be empty, and starts reading the
   * following page. Implements EntrySource.
   */
  readonly entries = (lo: number, hi: number, maxBytes: number): Entry[] => {
    const page = this.#pages.find(({ from, entries }) => from <= lo && lo < from + entries.length);
    this.#readAhead(page === undefined ? lo : page.from + page.entries.length);
    const found: Entry[] = [];
    let bytes = 0;
    for (let index = lo; page !== undefined && index < hi; index++) {
      const entry = page.entries[index - page.from];
      if (entry === undefined) break;
      bytes += entry.data.length;
      if (found.length > 0 && bytes > maxBytes) break;
      found.push(entry);
    }
    return found;
  };

  /** Frees the files that contain only entries up to `index`. */
  release(index: number): void {
    // A file without pages is still being written.
    while (this.#files[0] !== undefined && this.#files[0].pages.length > 0 && this.#files[0].last <= index) {
      this.#close(this.#files.shift()!);
    }
  }

  /** Drops all entries. */
  clear(): void {
    for (const spill of this.#files) this.#close(spill);
    this.#files = [];
    this.#pages = [];
  }

  /** Returns the file to append entry `index` to, creating one if needed. */
  async #fileFor(index: number, fileBytesMax: number): Promise<SpillFile> {
    const { disk } = this.#options;
    const files = this.#files;
    const last = files.at(-1);
    invariant(last === undefined || index === last.last + 1, 'spilled log entries are not contiguous', {
      index,
      last: last?.last,
    });
    if (last !== undefined && last.sizeBytes < fileBytesMax) return last;
    await disk.remove(fileName);
    const spill = { file: await disk.create(fileName), pages: [], sizeBytes: 0, last: index - 1 };
    if (files === this.#files) files.push(spill);
    else this.#close(spill);
    await disk.remove(fileName);
    return spill;
  }

  #readAhead(from: number): void {
    const isCached = this.#pages.some((page) => page.from <= from && from < page.from + page.entries.length);
    const spill = this.#files.find(({ last }) => from <= last);
    const at = spill?.pages.findLastIndex((page) => page.from <= from) ?? -1;
    if (this.#isReading || isCached || spill === undefined || at === -1) return;
    this.#isReading = true;
    this.#read(spill, at)
      .catch((error: unknown) => {
        if (this.#holds(this.#files, spill)) this.#fail(error);
      })
      .finally(() => {
        this.#isReading = false;
      });
  }

  async #read(spill: SpillFile, at: number): Promise<void> {
    const { from, position } = spill.pages[at]!;
    const end = spill.pages[at + 1]?.position ?? spill.sizeBytes;
    const entries = decodePage(await spill.file.read(position, end - position));
    if (!this.#holds(this.#files, spill)) return;
    invariant(entries[0]?.index === from, 'spilled log entry has an unexpected index', { index: from });
    this.#pages.push({ from, entries });
    if (this.#pages.length > pagesMax) this.#pages.shift();
  }

  /**
   * Whether `files` is still the current list and contains `spill`. Results and errors from a
   * discarded file are ignored.
   */
  #holds(files: readonly SpillFile[], spill: SpillFile | undefined): boolean {
    return files === this.#files && (spill === undefined || files.includes(spill));
  }

  #close({ file }: SpillFile): void {
    file.close().catch((error: unknown) => {
      this.#options.logger.warn('failed to close log spill file', { reason: String(error) });
    });
  }

  #fail(error: unknown): void {
    this.#options.logger.warn('failed to retain log entries for lagging members', { reason: String(error) });
    this.clear();
    this.#options.onFailure();
  }
}

/** Encodes one page of `entries` from `start`, and returns it with the start of the next page. */
function encodePage(entries: readonly Entry[], start: number): { readonly bytes: Buffer; readonly end: number } {
  const parts: Buffer[] = [];
  let size = 0;
  let end = start;
  while (end < entries.length && size < pageBytes) {
    const entry = Entry.encode(entries[end++]!);
    const length = Buffer.allocUnsafe(lengthBytes);
    length.writeUInt32LE(entry.length);
    parts.push(length, entry);
    size += lengthBytes + entry.length;
  }
  return { bytes: Buffer.concat(parts, size), end };
}

function decodePage(bytes: Buffer): Entry[] {
  const entries: Entry[] = [];
  for (let at = 0; at < bytes.length; ) {
    const start = at + lengthBytes;
    at = start + bytes.readUInt32LE(at);
    entries.push(Entry.decode(bytes.subarray(start, at)));
  }
  return entries;
}
