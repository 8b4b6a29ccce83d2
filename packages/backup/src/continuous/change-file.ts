/** Reads a change file from its first frame to its last valid one. */
import type { Disk, DiskFile, LeaseId } from '@quorate/base';
import { DecodeError } from '@quorate/proto';
import { BackupError } from '../backup-error.ts';
import {
  type Change,
  type ChangeFileHeader,
  decodeFrame,
  decodeHeader,
  type Frame,
  FrameType,
  frameHeaderBytes,
  frameSize,
  headerBytesMax,
  isTornWrite,
  readChanges,
  readLease,
} from './change-format.ts';
import type { BackupFile } from './file-names.ts';

/** The decoded content of one frame. With neither changes nor a lease, it is a heartbeat. */
export interface ChangeRecord {
  /** When the recorder wrote it. */
  readonly timeMs: number;
  /** Complete revisions. Keys and values are views of a read buffer: copy what is kept. */
  readonly changes: readonly Change[];
  readonly lease: { readonly id: LeaseId; readonly ttl: number } | undefined;
}

/** Read-ahead size. */
const windowBytes = 256 * 1024;

export class ChangeFile {
  readonly name: string;
  readonly header: ChangeFileHeader;
  readonly sizeBytes: number;
  readonly #file: DiskFile;
  #validBytes: number;
  #isCorrupt = false;
  #window: Buffer = Buffer.alloc(0);
  #windowAt = 0;

  private constructor(file: DiskFile, name: string, header: ReturnType<typeof decodeHeader>, sizeBytes: number) {
    this.#file = file;
    this.name = name;
    this.header = header;
    this.sizeBytes = sizeBytes;
    this.#validBytes = header.sizeBytes;
  }

  /** Rejects with BackupError if the header is corrupt, and UnsupportedError for a later format. */
  static async open(disk: Disk, { name, revision }: BackupFile): Promise<ChangeFile> {
    const file = await disk.open(name, { write: false });
    try {
      const sizeBytes = await file.size();
      const header = decodeHeader(await file.read(0, headerBytesMax), name);
      if (header.after + 1 !== revision) {
        throw new BackupError(`${name} does not match its name: it starts at revision ${header.after + 1}`);
      }
      return new ChangeFile(file, name, header, sizeBytes);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /** End offset of the last valid frame read so far. */
  get validBytes(): number {
    return this.#validBytes;
  }

  /**
   * Whether {@link records} stopped at corruption, as opposed to the end or an interrupted write.
   */
  get isCorrupt(): boolean {
    return this.#isCorrupt;
  }

  /** Yields the records in order, up to the first frame that is incomplete or corrupt. */
  async *records(): AsyncGenerator<ChangeRecord, void, undefined> {
    while (this.#validBytes + frameHeaderBytes <= this.sizeBytes) {
      const at = this.#validBytes;
      const header = await this.#read(at, frameHeaderBytes);
      const sizeBytes = frameSize(header);
      const bytes = await this.#read(at, sizeBytes);
      if (bytes.length < sizeBytes) {
        this.#isCorrupt = !isTornWrite(bytes);
        return;
      }
      const frame = decodeFrame(bytes);
      const record = frame === undefined ? undefined : decodeRecord(frame);
      if (record === undefined) {
        this.#isCorrupt = true;
        return;
      }
      this.#validBytes = at + sizeBytes;
      yield record;
    }
  }

  async close(): Promise<void> {
    await this.#file.close();
  }

  /** Reads no further than the size that the file had when it was opened. */
  async #read(at: number, length: number): Promise<Buffer> {
    const wanted = Math.min(length, this.sizeBytes - at);
    const from = at - this.#windowAt;
    if (from >= 0 && from + wanted <= this.#window.length) return this.#window.subarray(from, from + wanted);
    this.#window = await this.#file.read(at, Math.min(Math.max(wanted, windowBytes), this.sizeBytes - at));
    this.#windowAt = at;
    if (this.#window.length < wanted) throw new BackupError(`${this.name} was truncated while it was being read`);
    return this.#window.subarray(0, wanted);
  }
}

/** Returns undefined for an unknown type or an invalid payload. */
function decodeRecord({ type, timeMs, payload }: Frame): ChangeRecord | undefined {
  try {
    if (type === FrameType.changes) return { timeMs, changes: readChanges(payload), lease: undefined };
    return type === FrameType.lease ? { timeMs, changes: [], lease: readLease(payload) } : undefined;
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}
