/**
 * Creates, seals and removes the segment files of an open log. A new segment is durable under its
 * final name before the old one is sealed, and the seal is durable before any write to the new
 * segment is acknowledged. A seal thus proves that a successor existed, so losing the newest
 * segment is always detected.
 */
import {
  type CrashPoints,
  type Disk,
  type DiskFile,
  type DiskRetry,
  isDiskFull,
  joinPath,
  withDiskRetry,
} from '@quorate/base';
import { encodeSegmentHeader, type SegmentHeader } from './format.ts';
import type { SegmentStart } from './group.ts';
import { orClose, withFile } from './open-file.ts';
import { type SegmentName, segmentName, tornSuffix } from './segment-name.ts';
import { onDisk, storageError } from './storage-error.ts';
import { Spare, type SpareOptions } from './zero-fill.ts';

/** The segment currently being written. */
export interface ActiveSegment {
  readonly name: SegmentName;
  readonly file: DiskFile;
  readonly sizeBytes: number;
}

export interface SegmentFilesOptions extends SpareOptions {
  readonly crash: CrashPoints;
}

export class SegmentFiles {
  readonly #options: SegmentFilesOptions;
  readonly #disk: Disk;
  readonly #spare: Spare;
  /** Closed segments that have not been released, oldest first. */
  readonly #closed: SegmentName[];
  #active: ActiveSegment | undefined;
  #releasing: Promise<void> = Promise.resolve();

  constructor(options: SegmentFilesOptions, closed: readonly SegmentName[], active: ActiveSegment | undefined) {
    this.#options = options;
    this.#disk = options.disk;
    this.#spare = new Spare(options);
    this.#closed = [...closed];
    this.#active = active;
  }

  /** Writes a group into the active segment and makes it durable. */
  async write(position: number, chunks: readonly Uint8Array[], sizeBytes: number, retry: DiskRetry): Promise<void> {
    const active = this.#active!;
    try {
      await active.file.writeAndSync(position, chunks);
    } catch (error) {
      const path = this.#path(active.name);
      const rewrite = (): Promise<void> => onDisk('sync', path, () => active.file.writeAndSync(position, chunks));
      await retry.after(storageError('sync', path, error), rewrite);
    }
    this.#spare.prepare((position + sizeBytes) / active.sizeBytes, sizeBytes);
  }

  /** Starts a segment by writing its header and first group, then seals the previous one. */
  async begin(start: SegmentStart, firstGroup: readonly Uint8Array[], retry: DiskRetry): Promise<void> {
    const { crash, directory } = this.#options;
    const { header, seal } = start;
    crash.hit('walBeforeCut');
    const name = segmentName(header.sequence, header.firstIndex);
    const file = await withDiskRetry(retry, () => this.#create(this.#path(name), header, firstGroup));
    await orClose(file, async () => {
      crash.hit('walAfterRename');
      // Never retried, because the changes that a failed directory sync may have lost cannot be written again.
      await onDisk('sync', directory, () => this.#disk.syncDirectory(directory));
      crash.hit('walAfterDirectorySync');
    });
    const before = this.#active;
    this.#active = { name, file, sizeBytes: header.sizeBytes };
    if (before === undefined || seal === undefined) return;
    const path = this.#path(before.name);
    const writeSeal = (): Promise<void> =>
      onDisk('sync', path, () => before.file.writeAndSync(seal.position, [seal.bytes]));
    await onDisk('sync', path, () => withFile(before.file, () => withDiskRetry(retry, writeSeal)));
    this.#closed.push(before.name);
  }

  /**
   * Removes segments with no live entries above `index`. They are removed oldest first, with a sync
   * after each, so that a crash leaves no gap. Releases are serialized.
   */
  release(index: number, retry: DiskRetry): Promise<void> {
    const released = this.#releasing.then(() => this.#release(index, retry));
    // The caller handles the error; this promise chain only serializes releases.
    this.#releasing = released.catch(() => {});
    return released;
  }

  async close(): Promise<void> {
    await this.#releasing;
    const active = this.#active;
    try {
      await this.#spare.close();
    } finally {
      if (active !== undefined) await onDisk('sync', this.#path(active.name), () => active.file.close());
    }
  }

  /** Builds a segment under a temporary name, and renames it. No attempt continues with the file of a failed one. */
  async #create(path: string, header: SegmentHeader, firstGroup: readonly Uint8Array[]): Promise<DiskFile> {
    const { crash } = this.#options;
    try {
      const file = await this.#spare.take(header.sizeBytes);
      crash.hit('walAfterPreallocate');
      await orClose(file, async () => {
        await onDisk('sync', path, () => file.writeAndSync(0, [encodeSegmentHeader(header), ...firstGroup]));
        crash.hit('walAfterSegmentHeader');
        await onDisk('rename', path, () => this.#disk.rename(this.#spare.path, path));
      });
      return file;
    } catch (error) {
      // The store may need the partial segment's space. If this fails, the next attempt or startup removes it.
      if (isDiskFull(error)) await this.#disk.remove(this.#spare.path).catch(() => {});
      throw error;
    }
  }

  async #release(index: number, retry: DiskRetry): Promise<void> {
    const { crash, directory } = this.#options;
    const released = this.#countReleasable(index);
    if (released === 0) return;
    crash.hit('walBeforeRelease');
    for (let i = 0; i < released; i++) {
      const path = this.#path(this.#closed[0]!);
      // On a copy-on-write file system, even a removal needs space.
      await withDiskRetry(retry, () =>
        onDisk('remove', path, async () => {
          await this.#disk.remove(path + tornSuffix);
          await this.#disk.remove(path);
        }),
      );
      await onDisk('remove', path, () => this.#disk.syncDirectory(directory));
      this.#closed.shift();
      crash.hit('walMidRelease');
    }
  }

  /**
   * Counts the oldest segments that are obsolete, given that all live entries before a segment are
   * below its first index.
   */
  #countReleasable(index: number): number {
    const names = [...this.#closed, this.#active!.name];
    return Math.max(
      0,
      names.findLastIndex((name) => name.firstIndex <= index + 1),
    );
  }

  #path(name: SegmentName): string {
    return joinPath(this.#options.directory, name.name);
  }
}
