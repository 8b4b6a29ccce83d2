/**
 * Carries the shared indexes of a sole voter to the read caches of other processes, through a file
 * that only grows. Invariant: until that file is revoked, it has the effects of every committed
 * entry. See docs/internals/read-cache.md.
 */
import type { Clock } from '@quorate/base';
import type { SharedIndexes } from './shared-indexes.ts';

/** The member's end of the file. All calls block, and none syncs. */
export interface ChangeFile {
  /** Identifies the file to other processes. It is never reused. */
  readonly name: string;
  /** Returns false if the file was deleted, as by a process that tried to lock the directory. */
  exists(): boolean;
  /** Throws unless all bytes were appended. */
  append(bytes: Uint8Array): void;
  /** Makes the file look empty to all readers, and releases it. After an error, it can be called again. */
  revoke(): void;
}

/** Another process's end of the file. */
export interface ChangeFileReader {
  /** Returns the current size, or 0 once the file was revoked or the directory may have another owner. */
  sizeBytes(): number;
  /** Fills `target` from `position`, and returns false if that fails. */
  read(target: Uint8Array, position: number): boolean;
  close(): void;
}

/** A record is two doubles: one of these or the unsigned hash of a key, and the index of a log entry. */
const Subject = { all: -1, revocation: -2, applied: -3 } as const;
const recordBytes = 2 * Float64Array.BYTES_PER_ELEMENT;
/** A full feed ends, which empties the caches. So many changes of keys would invalidate most of their entries anyway. */
const sizeBytesMax = 1024 * 1024;
/** Bounds the time for which one get catches up. */
const readBytesMax = 64 * 1024;
/** An append takes microseconds unless it waits for the disk. A feed that has stalled gets no successor for a while. */
const stallMs = 10;
const restPerStall = 100;
const restMsMax = 20_000;

export class ChangeFeed {
  /** The earliest time for the next feed. */
  restsUntilMs = 0;
  readonly #clock: Clock;
  readonly #file: ChangeFile;
  /** A feed is ending while its file could not be revoked. */
  #state: 'open' | 'ending' | 'ended' = 'open';
  #records: number[] = [];
  #appliedIndex = 0;
  #sizeBytes = 0;

  constructor(clock: Clock, file: ChangeFile) {
    this.#clock = clock;
    this.#file = file;
  }

  get hasEnded(): boolean {
    return this.#state === 'ended';
  }

  /** Returns the name of the file, or undefined if other processes can no longer follow it. */
  currentName(): string | undefined {
    return this.#state === 'open' && this.#file.exists() ? this.#file.name : undefined;
  }

  invalidateKey(hash: number, index: number): void {
    this.#records.push(hash >>> 0, index);
  }

  invalidateLeasedKeys(index: number): void {
    this.#records.push(Subject.revocation, index);
  }

  invalidateAll(index: number): void {
    this.#records.push(Subject.all, index);
  }

  /** Appends the invalidations and then the applied index, or else ends the feed. Throws as {@link end} does. */
  flush(appliedIndex: number): void {
    if (this.#state !== 'open') {
      this.end();
      return;
    }
    if (appliedIndex > this.#appliedIndex) this.#records.push(Subject.applied, appliedIndex);
    if (this.#records.length === 0) return;
    const bytes = Buffer.allocUnsafe(Float64Array.BYTES_PER_ELEMENT * this.#records.length);
    let position = 0;
    for (const value of this.#records) position = bytes.writeDoubleLE(value, position);
    this.#records = [];
    this.#appliedIndex = appliedIndex;
    this.#sizeBytes += bytes.length;
    if (this.#sizeBytes > sizeBytesMax || !this.#append(bytes)) this.end();
  }

  /** Ends all hits. If it throws, readers may still trust the file, so the member must not write its log. */
  end(): void {
    if (this.hasEnded) return;
    this.#state = 'ending';
    this.#file.revoke();
    this.#state = 'ended';
  }

  /** Like {@link end}, outside of a Raft turn. After a failure, the member's next turn tries again. */
  tryToEnd(): void {
    try {
      this.end();
    } catch {
      // Without a further turn, the file lacks no entry, and the next owner deletes it.
    }
  }

  /** Returns false if the disk is full, broken or slow. */
  #append(bytes: Buffer): boolean {
    const startedMs = this.#clock.nowMs();
    try {
      this.#file.append(bytes);
    } catch {
      return false;
    }
    const tookMs = this.#clock.nowMs() - startedMs;
    if (tookMs < stallMs) return true;
    this.restsUntilMs = startedMs + Math.min(restPerStall * tookMs, restMsMax);
    return false;
  }
}

/** Copies a feed into the indexes of this process. */
export class ChangeFollower {
  readonly #file: ChangeFileReader;
  readonly #indexes: SharedIndexes;
  #position = 0;

  constructor(file: ChangeFileReader, indexes: SharedIndexes) {
    this.#file = file;
    this.#indexes = indexes;
  }

  /** Returns whether the indexes include the effects of every entry that was committed before this call. */
  catchUp(): boolean {
    const sizeBytes = this.#file.sizeBytes();
    // The entry of an incomplete record is not in the log yet.
    const unreadBytes = sizeBytes - (sizeBytes % recordBytes) - this.#position;
    if (unreadBytes <= 0) return unreadBytes === 0 && this.#position > 0;
    const bytes = Buffer.allocUnsafe(Math.min(unreadBytes, readBytesMax));
    if (!this.#file.read(bytes, this.#position)) return false;
    for (let at = 0; at < bytes.length; at += recordBytes)
      this.#copy(bytes.readDoubleLE(at), bytes.readDoubleLE(at + recordBytes / 2));
    this.#position += bytes.length;
    return bytes.length === unreadBytes;
  }

  #copy(subject: number, index: number): void {
    if (subject >= 0) this.#indexes.invalidateKey(subject, index);
    else if (subject === Subject.applied) this.#indexes.appliedIndex = index;
    else if (subject === Subject.revocation) this.#indexes.invalidateLeasedKeys(index);
    else this.#indexes.invalidateAll(index);
  }
}
