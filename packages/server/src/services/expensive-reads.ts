/**
 * Warns of reads that hold up all other callers, with their keys and the client they came from. Of
 * many, the longest is logged, with the number of the others.
 */
import type { Clock, Facts, Logger, Problem } from '@quorate/base';
import type { RangeRequest } from '@quorate/proto';
import { keysText } from '../common/request-text.ts';

/** A read that was answered. */
export interface ReadCost {
  readonly request: RangeRequest;
  /** The client as `host:port`; undefined: this process. */
  readonly client: string | undefined;
  /** Keys in the range. */
  readonly keys: number;
  readonly bytes: number;
  readonly tookMs: number;
}

export interface ExpensiveReadsOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  /** `--warning-apply-duration` in milliseconds: a read that takes longer is expensive. */
  readonly slowMs: number;
}

/** An answer of so many bytes is expensive, however fast it was. */
const largeBytes = 10 * 1024 * 1024;
/** Least milliseconds between two lines. */
const pauseMs = 10_000;

export class ExpensiveReads {
  readonly #options: ExpensiveReadsOptions;
  /** Of those since the last line. */
  #longest: ReadCost | undefined;
  #count = 0;
  #bytes = 0;
  #nextLineMs = 0;
  #lastLine: Facts | undefined;

  constructor(options: ExpensiveReadsOptions) {
    this.#options = options;
  }

  /** For as long as there are such reads, and some seconds more. */
  get problem(): Problem | undefined {
    const isOver = this.#options.clock.nowMs() >= this.#nextLineMs + pauseMs;
    if (this.#lastLine === undefined || isOver) return undefined;
    return { level: 'warn', message: 'expensive reads are delaying other requests', facts: this.#lastLine, isLogged: true };
  }

  answered(cost: ReadCost): void {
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
