/**
 * Detects watches that would wait forever because the cluster was wiped or restored from an older
 * backup. The symptom is that a member accepts a watch at a lower revision than the watch has
 * already seen. A lagging member looks the same, so one linearizable read decides for all affected
 * watches.
 */
import { sleep } from '@quorate/base';
import { kvService, type ResponseHeader } from '@quorate/proto';
import { invoke } from '../calls/api.ts';
import type { Caller } from '../calls/caller.ts';
import { ClosedError } from '../common/errors.ts';
import { retryDelayMs } from '../common/retry-delay.ts';
import type { WatchState } from './watch-state.ts';

const { range } = kvService.methods;
/** Timeout of the linearizable read. */
const responseTimeoutMs = 5_000;

/**
 * Returns true if two headers are from different clusters. etcd's proxy may omit the cluster id.
 */
export function areFromDifferentClusters(one: ResponseHeader, other: ResponseHeader): boolean {
  return one.clusterId !== other.clusterId && one.clusterId !== 0n && other.clusterId !== 0n;
}

/** Called for a watch that has seen a revision beyond the store's current one in `header`. */
type OnOlder = (watch: WatchState, seenRevision: number, header: ResponseHeader) => void;

export class StoreCheck {
  readonly #caller: Caller;
  readonly #onOlder: OnOlder;
  /** The watches to verify, with the revision that each has seen. */
  #unverified = new Map<WatchState, number>();
  #isChecking = false;
  /** Aborted when the stream that accepted the watches ends. */
  #stream = new AbortController();

  constructor(caller: Caller, onOlder: OnOlder) {
    this.#caller = caller;
    this.#onOlder = onOlder;
  }

  verify(watch: WatchState, seenRevision: number): void {
    this.#unverified.set(watch, seenRevision);
    if (!this.#isChecking) void this.#run();
  }

  /** Abandons the pending checks, because the watches will be recreated on another stream. */
  forget(): void {
    this.#unverified.clear();
    this.#stream.abort();
    this.#stream = new AbortController();
  }

  async #run(): Promise<void> {
    this.#isChecking = true;
    while (this.#unverified.size > 0) {
      const { signal } = this.#stream;
      const batch = this.#unverified;
      this.#unverified = new Map();
      try {
        const header = await this.#readHeader([...batch.keys()][0]!, signal);
        for (const [watch, seen] of signal.aborted ? [] : batch) {
          // No store is at revision 0, so 0 means that the response omitted the revision.
          if (header.revision !== 0 && header.revision < seen) this.#onOlder(watch, seen, header);
        }
      } catch (error) {
        if (signal.aborted) continue;
        if (error instanceof ClosedError) break;
        for (const [watch, seen] of batch) this.#unverified.set(watch, seen);
        await sleep(this.#caller.clock, retryDelayMs(error), signal);
      }
    }
    this.#isChecking = false;
  }

  /** Fetches the current header by reading the watched range, which the user has permission for. */
  async #readHeader(watch: WatchState, signal: AbortSignal): Promise<ResponseHeader> {
    const { key, rangeEnd } = watch.range;
    const call = { timeoutMs: responseTimeoutMs, signal };
    return (await invoke(this.#caller, range, { key, rangeEnd, limit: 1, keysOnly: true }, call)).header;
  }
}
