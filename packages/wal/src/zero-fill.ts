/**
 * Preallocates the next segment by filling it with zeros. Later writes then hit allocated,
 * initialized blocks, so syncing them changes no metadata. The fill runs in the background in
 * small, individually synced chunks, so a group commit never waits for much of it.
 *
 * Latency of 4 KiB commits during a 64 MB fill, p50 / p99 / max in µs (46 / 71 / 4,660 without a
 * fill):
 *
 * | strategy                                | fill time | commit latency       |
 * |-----------------------------------------|-----------|----------------------|
 * | 1 MiB chunks, one sync at the end       | 54 ms     | 411 / 8,934 / 21,601 |
 * | 1 MiB chunks, 5 ms apart, sync at end   | 347 ms    | 43 / 209 / 16,687    |
 * | 1 MiB chunks, 5 ms apart, each synced   | 324 ms    | 48 / 293 / 2,688     |
 * | 256 KiB chunks, 5 ms apart, each synced | 1.3 s     | 41 / 134 / 4,523     |
 *
 * The last strategy outpaces most logs. When large values make the log grow faster, the fill uses
 * larger chunks and skips pauses. Otherwise rotation would wait for it (30 ms, six times per
 * second, with 16 KiB values and 100 clients).
 */
import { type Clock, type Disk, type DiskFile, joinPath, type Logger, sleep } from '@quorate/base';
import { orClose } from './open-file.ts';
import { spareName } from './segment-name.ts';
import { onDisk } from './storage-error.ts';

const chunkBytes = 256 * 1024;
const pauseMs = 5;
/**
 * Chunk size when the fill is lagging. Each chunk costs an event loop iteration, and those are long
 * under such load.
 */
const catchUpChunkBytes = 1024 * 1024;
/**
 * Fraction of the current segment at which preallocation starts. It should finish by
 * {@link readyAt}.
 */
const beginAt = 1 / 4;
const readyAt = 3 / 4;
/**
 * Average group size from which the next segment is a sparse file instead of being filled.
 * Allocating blocks during a sync is then cheaper than writing every byte twice (50% more puts with
 * 60 KiB values and 100 clients).
 */
const largeGroupBytes = 64 * 1024;
/** Smoothing factor of the moving average of group sizes. */
const averageShare = 1 / 16;

/** Writes zeros to [start, end) without syncing. */
export async function writeZeros(file: DiskFile, start: number, end: number): Promise<void> {
  const zeros = Buffer.alloc(Math.max(0, Math.min(chunkBytes, end - start)));
  for (let at = start; at < end; at += zeros.length) {
    await file.write(at, zeros.subarray(0, Math.min(zeros.length, end - at)));
  }
}

export interface SpareOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly segmentSizeBytes: number;
}

/** The file that becomes the next segment. */
export class Spare {
  readonly #options: SpareOptions;
  readonly #path: string;
  /** Resolves to the filled file, or to undefined if preallocation failed. */
  #job: Promise<DiskFile | undefined> | undefined = undefined;
  /**
   * Target fill fraction. Pauses are skipped while the fill lags it. 1 means a caller is waiting.
   */
  #due = 0;
  #groupBytes = 0;
  #isStopped = false;

  constructor(options: SpareOptions) {
    this.#options = options;
    this.#path = joinPath(options.directory, spareName);
  }

  /** Path of the file returned by {@link take}, until it is renamed. */
  get path(): string {
    return this.#path;
  }

  /**
   * Starts or paces the background fill. `share` is the used fraction of the current segment, and
   * `groupBytes` is the size of the group just written.
   */
  prepare(share: number, groupBytes: number): void {
    this.#groupBytes += (groupBytes - this.#groupBytes) * averageShare;
    if (share < beginAt) return;
    this.#due = (share - beginAt) / (readyAt - beginAt);
    this.#job ??= this.#fillAhead();
  }

  /** Returns a file of `sizeBytes` zeros, using the preallocated one if available. */
  async take(sizeBytes: number): Promise<DiskFile> {
    this.#due = 1;
    const prepared = await this.#job;
    this.#job = undefined;
    return onDisk('write', this.#path, async () => {
      if (prepared === undefined) return this.#create(sizeBytes);
      if (sizeBytes !== this.#options.segmentSizeBytes) await orClose(prepared, () => prepared.truncate(sizeBytes));
      return prepared;
    });
  }

  /** Stops filling and removes the preallocated file. */
  async close(): Promise<void> {
    this.#isStopped = true;
    const prepared = await this.#job;
    this.#job = undefined;
    if (prepared === undefined) return;
    await onDisk('remove', this.#path, async () => {
      await prepared.close();
      await this.#options.disk.remove(this.#path);
    });
  }

  async #create(sizeBytes: number): Promise<DiskFile> {
    await this.#options.disk.remove(this.#path);
    const file = await this.#options.disk.create(this.#path);
    await orClose(file, async () => {
      await writeZeros(file, 0, sizeBytes);
      await file.sync();
    });
    return file;
  }

  /**
   * Fills the file in the background. A full disk is not fatal here, because the current segment
   * still has space.
   */
  async #fillAhead(): Promise<DiskFile | undefined> {
    const { disk, logger } = this.#options;
    let file: DiskFile | undefined;
    try {
      await disk.remove(this.#path);
      file = await disk.create(this.#path);
      await this.#fillPaced(file);
      return file;
    } catch (error) {
      logger.warn('failed to preallocate the next write-ahead log segment', {
        file: this.#path,
        reason: error instanceof Error ? error.message : String(error),
      });
    }
    try {
      await file?.close();
      await disk.remove(this.#path);
    } catch {
      // The partial file stays until the segment is needed, when the disk error will surface.
    }
    return undefined;
  }

  async #fillPaced(file: DiskFile): Promise<void> {
    const { clock, segmentSizeBytes } = this.#options;
    const zeros = Buffer.alloc(Math.min(catchUpChunkBytes, segmentSizeBytes));
    for (let at = 0; !this.#isStopped; ) {
      if (this.#groupBytes >= largeGroupBytes) {
        await file.truncate(segmentSizeBytes);
        await file.sync();
        return;
      }
      const isLate = at + catchUpChunkBytes <= this.#due * segmentSizeBytes;
      const bytes = Math.min(isLate ? catchUpChunkBytes : chunkBytes, segmentSizeBytes - at);
      await file.writeAndSync(at, [zeros.subarray(0, bytes)]);
      at += bytes;
      if (at === segmentSizeBytes) return;
      if (at >= this.#due * segmentSizeBytes) await sleep(clock, pauseMs);
    }
  }
}
