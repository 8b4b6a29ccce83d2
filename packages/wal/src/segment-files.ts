/**
 * Creates, seals and removes the segment files of an open log. A new segment is durable under its
 * final name before the old one is sealed, and the seal is durable before any write to the new
 * segment is acknowledged. A seal thus proves that a successor existed, so losing the newest
 * segment is always detected.
 */
import { type CrashPoints, type Disk, type DiskFile, joinPath } from '@quorate/base';
import { encodeSegmentHeader } from './format.ts';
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
  async write(position: number, chunks: readonly Uint8Array[], sizeBytes: number): Promise<void> {
    const active = this.#active!;
    try {
      await active.file.writeAndSync(position, chunks);
    } catch (error) {
      throw storageError('sync', this.#path(active.name), error);
    }
    this.#spare.prepare((position + sizeBytes) / active.sizeBytes, sizeBytes);
  }

  /** Starts a segment by writing its header and first group, then seals the previous one. */
  async begin(start: SegmentStart, firstGroup: readonly Uint8Array[]): Promise<void> {
    const { crash, directory } = this.#options;
    const { header, seal } = start;
    crash.hit('walBeforeCut');
    const file = await this.#spare.take(header.sizeBytes);
    crash.hit('walAfterPreallocate');
    const name = segmentName(header.sequence, header.firstIndex);
    const path = this.#path(name);
    await orClose(file, async () => {
      await onDisk('sync', path, () => file.writeAndSync(0, [encodeSegmentHeader(header), ...firstGroup]));
      crash.hit('walAfterSegmentHeader');
      await onDisk('rename', path, () => this.#disk.rename(this.#spare.path, path));
      crash.hit('walAfterRename');
      await onDisk('sync', directory, () => this.#disk.syncDirectory(directory));
      crash.hit('walAfterDirectorySync');
    });
    const before = this.#active;
    this.#active = { name, file, sizeBytes: header.sizeBytes };
    if (before === undefined || seal === undefined) return;
    await onDisk('sync', this.#path(before.name), () =>
      withFile(before.file, () => before.file.writeAndSync(seal.position, [seal.bytes])),
    );
    this.#closed.push(before.name);
  }

  /**
   * Removes segments with no live entries above `index`. They are removed oldest first, with a sync
   * after each, so that a crash leaves no gap. Releases are serialized.
   */
  release(index: number): Promise<void> {
    const released = this.#releasing.then(() => this.#release(index));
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

  async #release(index: number): Promise<void> {
    const { crash, directory } = this.#options;
    const released = this.#countReleasable(index);
    if (released === 0) return;
    crash.hit('walBeforeRelease');
    for (let i = 0; i < released; i++) {
      const path = this.#path(this.#closed[0]!);
      await onDisk('remove', path, async () => {
        await this.#disk.remove(path + tornSuffix);
        await this.#disk.remove(path);
        await this.#disk.syncDirectory(directory);
      });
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
