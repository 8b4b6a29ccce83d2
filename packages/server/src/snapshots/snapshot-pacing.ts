/**
 * Rate-limits snapshot transfers between members (`--snapshot-bytes-per-second`), so that client
 * traffic keeps its share of the leader's network, disk and CPU. A lagging member receives one
 * snapshot at a time. Both sides export metrics and log progress every few seconds, so that an
 * operator can see that the transfer is advancing.
 */
import type { Backend } from '@quorate/backend';
import {
  type Clock,
  type Counter,
  exponentialBuckets,
  formatId,
  type Histogram,
  type Logger,
  type MemberId,
  type Meter,
  type Problem,
  sleep,
} from '@quorate/base';
import { type Message, Status } from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import type { Wal, WriteStats } from '@quorate/wal';
import type { SendHooks } from '../consensus/replicated-state-machine.ts';
import type { PeerTransport, SnapshotChunks, SnapshotStream } from '../peers/peer-transport.ts';
import type { Snapshotter } from './snapshotter.ts';

export interface SnapshotPacingOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meter: Meter;
  readonly peers: Pick<PeerTransport, 'sendSnapshot'>;
  readonly snapshotter: Pick<Snapshotter, 'prepare' | 'receive'>;
  /** Maximum send rate per snapshot. 0 lets {@link TransferRate} adapt the rate to the load. */
  readonly bytesPerSecond: number;
  readonly wal: Pick<Wal, 'syncStartedAtMs'> & { readonly latency: Pick<Wal['latency'], 'recent'> };
}

/** How often progress is logged, in milliseconds. */
const progressMs = 5_000;
/** Maximum burst, expressed as time at the current rate. */
const burstMs = 20;

type Direction = 'send' | 'receive';

/** A transfer in progress. */
interface Progress {
  readonly peer: MemberId;
  readonly startedMs: number;
  readonly totalBytes: number;
  bytes: number;
  loggedMs: number;
}

/** Minimum rate in bytes/s. The receiver must outpace ongoing writes even on slow disks. */
export const slowestRate: number = 20 * 1024 * 1024;
const fastestRate = 1024 * 1024 * 1024;
/**
 * A WAL write indicates disk contention if it takes `timesBaseline` times the average from before
 * the transfer, clamped to these bounds.
 */
const slowSync = { timesBaseline: 15, msMin: 5, msMax: 40 } as const;
/** Interval between rate adjustments. */
const adjustIntervalMs = 100;
const rateChange = { up: 1.15, down: 0.6 } as const;

export class SnapshotPacing {
  readonly #options: SnapshotPacingOptions;
  readonly #series = new Map<string, Series>();
  readonly #running = { send: new Map<MemberId, Progress>(), receive: new Map<MemberId, Progress>() };
  /** The peers that have rejected a snapshot because of a full disk, and have accepted none since. */
  readonly #fullPeers = new Set<MemberId>();

  constructor(options: SnapshotPacingOptions) {
    this.#options = options;
  }

  /** The health problem that lists the members currently being sent a snapshot, if any. */
  get problem(): Problem | undefined {
    const sent = [...this.#running.send.values()];
    if (sent.length === 0) return undefined;
    const to = sent.map(({ peer }) => formatId(peer)).join(', ');
    const [bytes, ofAbout] = [sum(sent, 'bytes'), sum(sent, 'totalBytes')];
    const message = 'sending a snapshot to lagging members, which cannot serve clients until it is installed';
    return { level: 'warn', message, facts: { to, bytes, ofAbout }, isLogged: true };
  }

  /**
   * Returns the progress of the snapshot that is being sent to `peer`, or 0 if there is none. A retry
   * after a full disk is not progress, because it may restart forever.
   */
  bytesSentTo(peer: MemberId): number {
    if (this.#fullPeers.has(peer)) return 0;
    return this.#running.send.get(peer)?.bytes ?? 0;
  }

  /** Sends a snapshot of `backend` to the recipient of `message`. Rejects if it is not accepted. */
  async send(message: Message, backend: Backend, { onIndex, isWanted }: SendHooks): Promise<void> {
    const { peers, snapshotter } = this.#options;
    const totalBytes = backend.sizeInUseBytes();
    await this.#run('send', { peer: message.to, totalBytes }, async (progress) => {
      const { message: complete, chunks, close } = await snapshotter.prepare(message, backend);
      try {
        onIndex(complete.snapshot?.metadata?.index ?? 0);
        await peers.sendSnapshot(complete, this.#paced(whileWanted(this.#counted('send', progress, chunks), isWanted)));
        this.#fullPeers.delete(message.to);
      } catch (error) {
        if (error instanceof StatusError && error.status === Status.RESOURCE_EXHAUSTED) this.#fullPeers.add(message.to);
        throw error;
      } finally {
        // A transport that cannot connect never reads the chunks.
        close();
      }
    });
  }

  /** Opens a rate-limited snapshot of `backend` for a member that requested one. */
  async open(message: Message, backend: Backend): Promise<SnapshotStream> {
    const { message: complete, chunks } = await this.#options.snapshotter.prepare(message, backend);
    return { message: complete, chunks: this.#paced(chunks) };
  }

  /** Receives a snapshot; see {@link Snapshotter.receive}. */
  async receive(message: Message, chunks: SnapshotChunks, offer: () => Promise<boolean>): Promise<void> {
    await this.#run('receive', { peer: message.from, totalBytes: 0 }, (progress) =>
      this.#options.snapshotter.receive(message, this.#counted('receive', progress, chunks), offer),
    );
  }

  async #run(
    direction: Direction,
    { peer, totalBytes }: Pick<Progress, 'peer' | 'totalBytes'>,
    transfer: (progress: Progress) => Promise<void>,
  ): Promise<void> {
    const { clock, logger } = this.#options;
    const series = this.#seriesOf(direction, peer);
    const startedMs = clock.nowMs();
    const progress: Progress = { peer, totalBytes, startedMs, loggedMs: startedMs, bytes: 0 };
    this.#running[direction].set(peer, progress);
    try {
      await transfer(progress);
      series.success.add();
      series.seconds.observe((clock.nowMs() - startedMs) / 1_000);
      const fields = { peer: formatId(peer), bytes: progress.bytes, tookMs: Math.round(clock.nowMs() - startedMs) };
      logger.info(direction === 'send' ? 'sent a snapshot' : 'finished receiving a snapshot', fields);
    } catch (error) {
      series.failures.add();
      throw error;
    } finally {
      if (this.#running[direction].get(peer) === progress) this.#running[direction].delete(peer);
    }
  }

  async *#counted(direction: Direction, progress: Progress, chunks: SnapshotChunks): AsyncGenerator<Buffer> {
    const { clock, logger } = this.#options;
    for await (const chunk of chunks) {
      progress.bytes += chunk.length;
      const nowMs = clock.nowMs();
      if (nowMs - progress.loggedMs >= progressMs) {
        progress.loggedMs = nowMs;
        const { peer, bytes, totalBytes, startedMs } = progress;
        const of = totalBytes === 0 ? {} : { ofAbout: totalBytes };
        const fields = { peer: formatId(peer), bytes, ...of, sinceMs: Math.round(nowMs - startedMs) };
        logger.info(direction === 'send' ? 'sending a snapshot' : 'receiving a snapshot', fields);
      }
      yield chunk;
    }
  }

  /** Delays each chunk to maintain the rate, allowing a short burst. */
  async *#paced(chunks: SnapshotChunks): AsyncGenerator<Buffer> {
    const { clock, bytesPerSecond: limit, wal } = this.#options;
    let dueMs = clock.nowMs();
    const rate = new TransferRate(dueMs, wal.latency.recent(dueMs));
    for await (const chunk of chunks) {
      const earlyMs = dueMs - burstMs - clock.nowMs();
      if (earlyMs > 0) await sleep(clock, earlyMs);
      yield chunk;
      const nowMs = clock.nowMs();
      const bytesPerSecond = limit > 0 ? limit : rate.next(nowMs, nowMs - (wal.syncStartedAtMs ?? nowMs));
      dueMs = Math.max(dueMs, nowMs) + (chunk.length * 1_000) / bytesPerSecond;
    }
  }

  #seriesOf(direction: Direction, peer: MemberId): Series {
    const name = `${direction} ${peer}`;
    const known = this.#series.get(name);
    if (known !== undefined) return known;
    const running = this.#running[direction];
    const made = makeSeries(this.#options.meter, { direction, peer, progress: () => running.get(peer) });
    this.#series.set(name, made);
    return made;
  }
}

function sum(all: readonly Progress[], field: 'bytes' | 'totalBytes'): number {
  return all.reduce((total, one) => total + one[field], 0);
}

/** Aborts a transfer that is no longer needed, for example after losing leadership. */
async function* whileWanted(chunks: SnapshotChunks, isWanted: () => boolean): AsyncGenerator<Buffer> {
  for await (const chunk of chunks) {
    if (!isWanted()) throw new Error('the leader changed');
    yield chunk;
  }
}

/**
 * Adapts the snapshot send rate when no limit is configured: the rate grows as long as local WAL
 * writes stay near their usual latency. The receiver may share a disk, network or CPU with members
 * that serve clients.
 */
export class TransferRate {
  readonly #slowSyncMs: number;
  #bytesPerSecond = slowestRate;
  #adjustedMs: number;
  #isStrained = false;

  /** `baseline` holds the WAL write statistics from before the transfer. */
  constructor(nowMs: number, baseline: Pick<WriteStats, 'writes' | 'tookMs'>) {
    const { timesBaseline, msMin, msMax } = slowSync;
    const slowMs = baseline.writes === 0 ? msMax : (timesBaseline * baseline.tookMs) / baseline.writes;
    this.#slowSyncMs = Math.min(msMax, Math.max(msMin, slowMs));
    this.#adjustedMs = nowMs;
  }

  /**
   * Returns the rate in bytes/s, given that the current WAL write has taken `syncingMs` so far.
   * Call it for every chunk.
   */
  next(nowMs: number, syncingMs: number): number {
    this.#isStrained ||= syncingMs > this.#slowSyncMs;
    if (nowMs - this.#adjustedMs >= adjustIntervalMs) {
      const wanted = this.#bytesPerSecond * (this.#isStrained ? rateChange.down : rateChange.up);
      this.#bytesPerSecond = Math.min(fastestRate, Math.max(slowestRate, wanted));
      this.#adjustedMs = nowMs;
      this.#isStrained = false;
    }
    return this.#bytesPerSecond;
  }
}

interface Series {
  readonly success: Counter;
  readonly failures: Counter;
  readonly seconds: Histogram;
}

/** Registers etcd's snapshot metrics, plus a gauge for the progress of the current transfer. */
function makeSeries(
  meter: Meter,
  of: { readonly direction: Direction; readonly peer: MemberId; readonly progress: () => Progress | undefined },
): Series {
  const { direction, peer, progress } = of;
  const names = seriesNames[direction];
  const labels = { [names.label]: formatId(peer) };
  const whole = `snapshot ${direction}`;
  meter.observedGauge({ name: names.inflights, help: `Total number of inflight ${whole}s`, labels }, () =>
    progress() === undefined ? 0 : 1,
  );
  meter.observedGauge({ name: names.bytes, help: `Bytes transferred by the ${whole} in progress`, labels }, () => {
    return progress()?.bytes ?? 0;
  });
  return {
    success: meter.counter({ name: names.success, help: `Total number of successful ${whole}s`, labels }),
    failures: meter.counter({ name: names.failures, help: `Total number of ${whole} failures`, labels }),
    seconds: meter.histogram(
      { name: names.seconds, help: `Total latency distributions of v3 ${whole}s`, labels },
      exponentialBuckets(0.1, 2, 10),
    ),
  };
}

const seriesNames = {
  send: {
    label: 'To',
    inflights: 'etcd_network_snapshot_send_inflights_total',
    success: 'etcd_network_snapshot_send_success',
    failures: 'etcd_network_snapshot_send_failures',
    seconds: 'etcd_network_snapshot_send_total_duration_seconds',
    bytes: 'quorate_snapshot_send_bytes',
  },
  receive: {
    label: 'From',
    inflights: 'etcd_network_snapshot_receive_inflights_total',
    success: 'etcd_network_snapshot_receive_success',
    failures: 'etcd_network_snapshot_receive_failures',
    seconds: 'etcd_network_snapshot_receive_total_duration_seconds',
    bytes: 'quorate_snapshot_receive_bytes',
  },
} as const;
