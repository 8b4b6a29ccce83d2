/**
 * Generates write load on one member and records it in a ledger. Each caller makes one call at a
 * time.
 */

import type { RawClient } from '../clients/raw-client.ts';
import type { Ledger } from './ledger.ts';

export interface LoadOptions {
  readonly client: RawClient;
  readonly ledger: Ledger;
  /** Key prefix. Loads that share a ledger need different names. */
  readonly name: string;
  /** Number of concurrent callers. Defaults to 4. */
  readonly callers?: number;
  /** Maximum number of calls per caller. */
  readonly callsMax: number;
  /** Whether callers also compact and defragment periodically. Defaults to true. */
  readonly maintains?: boolean;
  /** Called with the latency of each successful call, in milliseconds. */
  readonly onCall?: (tookMs: number) => void;
  /** Checked before each call. Callers stop once it returns true. */
  readonly until?: () => boolean;
}

const keysPerCaller = 10;
const callLimitMs = 10_000;

/**
 * Resolves when all callers have finished. A caller stops at its first failure, and the outcome of
 * that write is unknown.
 */
export async function load(options: LoadOptions): Promise<void> {
  const { callers = 4 } = options;
  await Promise.all(Array.from({ length: callers }, (_, i) => run(options, `${options.name}/${i}`)));
}

async function run(options: LoadOptions, caller: string): Promise<void> {
  for (let i = 0; i < options.callsMax; i++) {
    if (options.until?.() === true) return;
    const startMs = performance.now();
    try {
      await call(options, caller, i);
      options.onCall?.(performance.now() - startMs);
    } catch {
      return;
    }
  }
}

/**
 * Makes one call: usually a put, sometimes a delete or a two-key transaction, and occasionally also
 * a compaction or a defragmentation.
 */
async function call({ client, ledger, maintains = true }: LoadOptions, caller: string, i: number): Promise<void> {
  const key = `${caller}/${i % keysPerCaller}`;
  if (i % 9 === 8) {
    const attempt = ledger.delete(key);
    const { header, deleted } = await client.delete(key, callLimitMs);
    if (deleted === 0) ledger.acknowledgeAbsence(attempt, header!.revision);
    else ledger.acknowledge([attempt], header!.revision);
  } else if (i % 7 === 6) {
    const pair = [ledger.put(`${caller}/left`), ledger.put(`${caller}/right`)];
    const response = await client.putAll(
      pair.map((attempt) => [attempt.key, attempt.value] as const),
      callLimitMs,
    );
    ledger.acknowledge(pair, response.header!.revision);
  } else {
    const attempt = ledger.put(key);
    const { header } = await client.put(key, attempt.value, callLimitMs);
    ledger.acknowledge([attempt], header!.revision);
    if (!maintains) return;
    // Only one caller compacts, because compacting an already compacted revision fails.
    if (i % 40 === 25 && caller.endsWith('/0')) await client.compact(header!.revision - 5);
    if (i % 40 === 35 && caller.endsWith('/1')) await client.defragment();
  }
}
