/**
 * Logs a warning, with the key range and client address, for reads that delay other requests.
 * Warnings are rate-limited: each reports the slowest read and the number of others.
 */
import type { Clock, LogFields, Logger, Problem } from '@quorate/base';
import type { RangeRequest } from '@quorate/proto';
import { keysText } from '../common/request-text.ts';

/** The cost of a completed read. */
export interface ReadCost {
  readonly request: RangeRequest;
  /** Client address as `host:port`. Undefined for an in-process call. */
  readonly client: string | undefined;
  /** Number of keys in the range. */
  readonly keys: number;
  readonly bytes: number;
  readonly tookMs: number;
}

export interface ExpensiveReadsOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  /** `--warning-apply-duration` in milliseconds. Slower reads count as expensive. */
  readonly slowMs: number;
}

/** A response of this size counts as expensive regardless of its latency. */
const largeBytes = 10 * 1024 * 1024;
/** Minimum interval between warnings. */
const pauseMs = 10_000;

export class ExpensiveReads {
  readonly #options: ExpensiveReadsOptions;
  /** The slowest expensive read since the last warning. */
  #longest: ReadCost | undefined;
  #count = 0;
  #bytes = 0;
  #nextLineMs = 0;
  #lastLine: LogFields | undefined;

  constructor(options: ExpensiveReadsOptions) {
    this.#options = options;
  }

  /** The problem to report while expensive reads occur, and for a few seconds afterward. */
  get problem(): Problem | undefined {
    const isOver = this.#options.clock.nowMs() >= this.#nextLineMs + pauseMs;
    if (this.#lastLine === undefined || isOver) return undefined;
    return {
      level: 'warn',
      message: 'expensive reads are delaying other requests',
      facts: this.#lastLine,
      isLogged: true,
    };
  }

  record(cost: ReadCost): void {
    const { clock, slowMs } = this.#options;
    if (cost.tookMs <= slowMs && cost.bytes < largeBytes) return;
    this.#count++;
    this.#bytes += cost.bytes;
    if (this.#longest === undefined || cost.tookMs > this.#longest.tookMs) this.#longest = cost;
    if (clock.nowMs() < this.#nextLineMs) return;
    this.#nextLineMs = clock.nowMs() + pauseMs;
    this.#log(this.#longest);
    this.#longest = undefined;
    this.#count = 0;
    this.#bytes = 0;
  }

  #log({ request, client, keys, bytes, tookMs }: ReadCost): void {
    const others = this.#count - 1;
    const allBytes = others === 0 ? undefined : this.#bytes;
    const cost = { keys, bytes, tookMs: Math.round(tookMs) };
    this.#lastLine = { client, ...keysText(request), ...cost, others, allBytes };
    this.#options.logger.warn('expensive read delayed other requests', this.#lastLine);
  }
}
