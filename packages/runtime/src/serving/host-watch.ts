/**
 * Monitors the host and the process for low disk space, deleted data files, expiring certificates,
 * low memory, CPU starvation and event loop stalls.
 */
import { readFileSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import {
  type Clock,
  isMacMetadata,
  type LogFields,
  type Logger,
  type Meter,
  type Problems,
  type Timer,
} from '@quorate/base';
import type { Member, MemberConfig } from '@quorate/server';
import { hasCode } from '../file-errors.ts';
import { watchMemory } from '../platform/memory-monitor.ts';
import { watchEventLoop } from '../platform/process-metrics.ts';
import { type KeyPairFiles, watchCertificateDates } from './certificate-dates.ts';
import { DiskSpace } from './disk-space.ts';

/** Interval for sampling CPU wait time, so that a stall is not blamed on earlier waiting. */
const cpuSampleIntervalMs = 5_000;
/** How long CPU starvation stays an active problem after it was last observed. */
const starvedForMs = 60_000;
const starvedAdvice = 'stop or throttle the other processes, or raise the CPU limit of this one';

export interface HostWatchOptions {
  /** The directories that hold the member's data. */
  readonly directories: readonly string[];
  /** Certificates to check for expiry, with their keys. Empty paths are ignored. */
  readonly keyPairs: readonly KeyPairFiles[];
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meter: Meter;
  readonly problems: Problems;
}

const deletedPollIntervalMs = 1_000;
const deletedMessage = 'the data files of this member were deleted: it keeps serving, but will lose its data on exit';
const deletedAdvice =
  'if the other members are healthy, replace this one; otherwise first back it up with kvctl snapshot save --allow-stale';
const deletedMetric = {
  name: 'quorate_files_deleted',
  help: 'Whether the data files of this member were deleted while it was running.',
};

interface DeletedDataOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly problems: Problems;
}

export class HostWatch {
  readonly #config: Pick<MemberConfig, 'electionMs' | 'embedded' | 'walSegmentBytes'>;
  readonly #options: HostWatchOptions;
  #member: Member | undefined;
  #disk: DiskSpace | undefined;
  readonly #stops: (() => void)[] = [];

  constructor(config: Pick<MemberConfig, 'electionMs' | 'embedded' | 'walSegmentBytes'>, options: HostWatchOptions) {
    this.#config = config;
    this.#options = options;
  }

  /** The disk space monitor, or undefined before {@link start}. */
  get disk(): DiskSpace | undefined {
    return this.#disk;
  }

  /**
   * Starts the host checks. Call this before starting the member, which a full disk may prevent.
   */
  async start(): Promise<void> {
    const { directories, keyPairs, clock, meter, problems } = this.#options;
    this.#stops.push(watchCertificateDates(keyPairs, { clock, meter, problems }));
    this.#stops.push(watchDeletedData(directories, { clock, meter, problems }));
    const exitsWhenFull = this.#config.embedded === undefined;
    const disk = new DiskSpace({ clock, meter, problems, directories, exitsWhenFull, sizes: () => this.#sizes() });
    this.#disk = disk;
    this.#stops.push(() => disk.stop());
    await disk.start();
  }

  /** Starts the checks that need a running member. */
  serving(member: Member): void {
    this.#member = member;
    const { clock, meter, problems } = this.#options;
    this.#stops.push(watchEventLoop(clock, meter, this.#onLoopDelay()));
    const content = (): LogFields => {
      const [watches, leases] = [member.watch.load.count, member.isServing ? member.leases.load.count : 0];
      return { keys: member.isServing ? member.state.store.keyCount : 0, watches, leases };
    };
    this.#stops.push(watchMemory({ clock, meter, problems, content }));
  }

  /**
   * Returns a callback that logs long event loop delays, and whether CPU starvation caused them.
   */
  #onLoopDelay(): (delayMs: number) => void {
    const { clock, logger, problems } = this.#options;
    const cpuWait = new CpuWait();
    let tookMs = clock.nowMs();
    let starvedMs = Number.NEGATIVE_INFINITY;
    return (delayMs) => {
      if (clock.nowMs() - starvedMs > starvedForMs) problems.report('processor', undefined);
      const isLong = delayMs > this.#config.electionMs / 2;
      if (!isLong && clock.nowMs() - tookMs < cpuSampleIntervalMs) return;
      tookMs = clock.nowMs();
      const waitedMs = cpuWait.take();
      if (!isLong) return;
      const isStarved = waitedMs !== undefined && waitedMs > delayMs / 2;
      const message = 'the event loop was blocked';
      const fields = { delayMs: Math.round(delayMs) };
      if (!isStarved) {
        logger.warn(message, fields);
        return;
      }
      starvedMs = tookMs;
      const starved = `${message}: other processes were using the CPU`;
      const withAdvice = { ...fields, advice: starvedAdvice };
      logger.warn(starved, withAdvice);
      problems.report('processor', { level: 'warn', message: starved, facts: withAdvice, isLogged: true });
    };
  }

  stop(): void {
    for (const stop of this.#stops.splice(0)) stop();
  }

  #sizes(): { segmentBytes: number; storeBytes: number; storeInUseBytes: number } {
    const segmentBytes = this.#config.walSegmentBytes;
    const backend = this.#member?.isServing === true ? this.#member.state.backend : undefined;
    return { segmentBytes, storeBytes: backend?.sizeBytes() ?? 0, storeInUseBytes: backend?.sizeInUseBytes() ?? 0 };
  }
}

/**
 * Warns when one of `directories` has been emptied. Linux keeps open files accessible, so the member
 * continues normally but loses its data when it exits. Polls only those that are currently not empty,
 * and returns a function that stops polling.
 */
export function watchDeletedData(directories: readonly string[], options: DeletedDataOptions): () => void {
  const { clock, meter, problems } = options;
  let isStopped = false;
  let timer: Timer;
  const check = async (): Promise<void> => {
    for (const path of directories) {
      const isDeleted = await isEmpty(path);
      meter.gauge({ ...deletedMetric, labels: { path } }).set(Number(isDeleted));
      const facts = { path, advice: deletedAdvice };
      problems.report(`files in ${path}`, isDeleted ? { level: 'error', message: deletedMessage, facts } : undefined);
    }
    if (!isStopped) next();
  };
  const next = (): void => {
    timer = clock.after(deletedPollIntervalMs, () => void check());
  };
  next();
  return () => {
    isStopped = true;
    timer.cancel();
  };
}

/** Treats a missing directory as empty, and an unreadable one as not empty. */
async function isEmpty(path: string): Promise<boolean> {
  try {
    return (await readdir(path)).every(isMacMetadata);
  } catch (error) {
    return hasCode(error, 'ENOENT');
  }
}

/**
 * Measures how long this thread waited for a CPU. This distinguishes an overloaded host from
 * slow work in this process.
 */
class CpuWait {
  #waitedMs = readWaitedMs();

  /**
   * Returns the wait time in milliseconds since the last call, or undefined if it is unavailable.
   */
  take(): number | undefined {
    const before = this.#waitedMs;
    this.#waitedMs = readWaitedMs();
    return before === undefined || this.#waitedMs === undefined ? undefined : this.#waitedMs - before;
  }
}

/** Reads the run queue time, which is the second field, in nanoseconds (Linux sched-stats.rst). */
function readWaitedMs(): number | undefined {
  try {
    const waited = Number(readFileSync('/proc/thread-self/schedstat', 'latin1').split(' ')[1]);
    return Number.isFinite(waited) ? waited / 1e6 : undefined;
  } catch {
    return undefined;
  }
}
