/**
 * Asks for the TTL of each lease that a key is given, which no change tells. Some have ended before
 * the answer: for those nothing is written.
 */
import type { LeaseId } from '@quorate/base';
import type { Change } from './change-format.ts';
import type { ChangeWriter } from './change-writer.ts';
import type { RecorderOptions } from './recorder.ts';

/** Leases that are remembered as asked for; any may be asked for twice. */
const knownMax = 100_000;
/** Leases that may wait for their turn; with more, some stay unknown. */
const waitingMax = 100_000;
const atOnceMax = 32;
const timeoutMs = 5_000;

export class LeaseTimes {
  readonly #options: Pick<RecorderOptions, 'cluster' | 'signal'>;
  readonly #writer: ChangeWriter;
  readonly #known = new Set<LeaseId>();
  readonly #waiting = new Set<LeaseId>();
  #asking: Promise<void> | undefined;

  constructor(options: Pick<RecorderOptions, 'cluster' | 'signal'>, writer: ChangeWriter) {
    this.#options = options;
    this.#writer = writer;
  }

  /** Asks for what is new in these changes, in the background. */
  fetchFor(changes: readonly Change[]): void {
    for (const { kv } of changes) {
      if (kv.lease === 0n || this.#known.has(kv.lease) || this.#waiting.size >= waitingMax) continue;
      if (this.#known.size >= knownMax) this.#known.clear();
      this.#known.add(kv.lease);
      this.#waiting.add(kv.lease);
    }
    if (this.#waiting.size > 0) this.#asking ??= this.#askAll();
  }

  /** Resolves when every lease was asked for. */
  async settled(): Promise<void> {
    await this.#asking;
  }

  /** Asks for no more. */
  async close(): Promise<void> {
    this.#waiting.clear();
    await this.#asking;
  }

  async #askAll(): Promise<void> {
    while (this.#waiting.size > 0) {
      const some: LeaseId[] = [];
      for (const id of this.#waiting) if (some.push(id) >= atOnceMax) break;
      for (const id of some) this.#waiting.delete(id);
      await Promise.all(some.map((id) => this.#ask(id)));
    }
    this.#asking = undefined;
  }

  /**
   * Never rejects: a lease without a TTL is restored with a short one, and the writer tells its own
   * failures.
   */
  async #ask(id: LeaseId): Promise<void> {
    const { cluster, signal } = this.#options;
    try {
      const { grantedTTL } = await cluster.lease.timeToLive(id, {}, { timeoutMs, signal });
      if (grantedTTL > 0) await this.#writer.lease(id, grantedTTL);
    } catch {
      this.#known.delete(id);
    }
  }
}
