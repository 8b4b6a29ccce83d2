/**
 * Monitors the free space of a member's disks and warns well before one is full. All members hold
 * the same data, so their disks fill up at almost the same time.
 */
import { stat } from 'node:fs/promises';
import { mayHavePrinted, offlineDefragmentAdvice } from '@quorate/backend';
import type { Clock, Meter, Problem, Problems, Timer } from '@quorate/base';
import { type DiskCapacity, readDiskCapacity } from '@quorate/base/node';

const pollIntervalMs = 1_000;
/** Free space is low when it is below both this fraction of the disk and `lowBytesMax`. */
const lowShare = 0.1;
const lowBytesMax = 16 * 1024 ** 3;

/** Interval for repeating a warning that is inherent in the size of the disk. */
const dailyMs = 24 * 3_600_000;

/** How close a disk is to full, on the same scale as quota pressure. */
export type DiskPressure = 'none' | 'high' | 'critical';

/** Sizes that determine how much free space a member needs. */
export interface MemberSizes {
  /** The value of `--wal-segment-bytes`. */
  readonly segmentBytes: number;
  /** Size of the store file, including free pages. */
  readonly storeBytes: number;
  readonly storeInUseBytes: number;
}

export interface DiskSpaceOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly problems: Problems;
  /** The data directory, and the WAL directory if it is separate. */
  readonly directories: readonly string[];
  readonly sizes: () => MemberSizes;
  /** Whether a full disk is fatal, as it is for kvd. Default: false. */
  readonly exitsWhenFull?: boolean;
}

export class DiskSpace {
  readonly #options: DiskSpaceOptions;
  #timer: Timer | undefined;
  #isStopped = false;
  #freeBytes: number | undefined;
  /** Pressure on the fullest disk. */
  #pressure: DiskPressure = 'none';

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
  }

  /** The lowest free space of any disk at the last check, or undefined before the first check. */
  get freeBytes(): number | undefined {
    return this.#freeBytes;
  }

  get pressure(): DiskPressure {
    return this.#pressure;
  }

  /** Whether lmdb may have just printed a disk-full error to stderr without a trailing newline. */
  get mayHavePrinted(): boolean {
    return this.#pressure === 'critical' && mayHavePrinted();
  }

  /** Starts polling, and resolves after the first check. */
  async start(): Promise<void> {
    const { clock, directories } = this.#options;
    const disks = await distinctDisks(directories);
    const check = async (): Promise<void> => {
      const results = (await Promise.all(disks.map((path) => this.#check(path)))).filter((one) => one !== undefined);
      this.#freeBytes = results.length === 0 ? undefined : Math.min(...results.map(({ freeBytes }) => freeBytes));
      const levels = results.map(({ problem }) => problem?.level);
      this.#pressure = levels.includes('error') ? 'critical' : levels.includes('warn') ? 'high' : 'none';
      if (!this.#isStopped) this.#timer = clock.after(pollIntervalMs, () => void check());
    };
    await check();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #check(path: string): Promise<{ freeBytes: number; problem: Problem | undefined } | undefined> {
    const { directories, exitsWhenFull, meter, problems, sizes } = this.#options;
    // Writers report any I/O errors themselves.
    const capacity = await readDiskCapacity(path).catch(() => undefined);
    if (capacity === undefined) return undefined;
    const labels = { path };
    meter.gauge({ name: 'quorate_disk_free_bytes', help: 'Free space of the disk.', labels }).set(capacity.freeBytes);
    meter.gauge({ name: 'quorate_disk_size_bytes', help: 'Size of the disk.', labels }).set(capacity.sizeBytes);
    const problem = spaceProblem(path, capacity, sizes(), offlineDefragmentAdvice(directories[0]!), exitsWhenFull);
    problems.report(`disk space of ${path}`, problem);
    return { freeBytes: capacity.freeBytes, problem };
  }
}

/** With twice the default quota free, a low percentage is no reason for a process warning. */
const noticeBytesMax = 4 * 1024 ** 3;

/** Returns the problem with a disk's free space, or undefined if there is enough. */
export function spaceProblem(
  path: string,
  capacity: Pick<DiskCapacity, 'freeBytes' | 'sizeBytes'>,
  sizes: MemberSizes,
  defragment = 'kvctl defrag',
  exitsWhenFull = false,
): Problem | undefined {
  const { freeBytes, sizeBytes } = capacity;
  const { segmentBytes, storeBytes, storeInUseBytes } = sizes;
  const free = `${Math.floor((100 * freeBytes) / sizeBytes)} %`;
  const reserveBytes = 2 * segmentBytes;
  const copyBytes = storeInUseBytes + reserveBytes;
  // Defragmentation needs space for a copy of the live data, and frees the rest.
  const canShrink = freeBytes > copyBytes && storeBytes - storeInUseBytes > freeBytes;
  const facts = { path, free, freeBytes, sizeBytes, ...(canShrink && { run: defragment }) };
  if (freeBytes < reserveBytes) {
    const outcome = exitsWhenFull ? 'exit' : 'stop writing';
    return { level: 'error', message: `the disk is almost full: free up space, or this member will ${outcome}`, facts };
  }
  if (freeBytes < Math.min(lowShare * sizeBytes, lowBytesMax)) {
    const isNotice = freeBytes < noticeBytesMax;
    return { level: 'warn', message: 'disk space is low: free up space, or writes will fail', facts, isNotice };
  }
  if (freeBytes >= copyBytes) return undefined;
  const message =
    'not enough disk space for a second copy of the store, which defragmentation and receiving a snapshot require';
  return { level: 'warn', message, facts: { ...facts, neededBytes: copyBytes }, repeatMs: dailyMs };
}

/** Returns the first directory on each distinct device. */
async function distinctDisks(directories: readonly string[]): Promise<readonly string[]> {
  const byDisk = new Map<number, string>();
  for (const path of [...directories].reverse()) byDisk.set((await stat(path)).dev, path);
  return [...byDisk.values()].reverse();
}
