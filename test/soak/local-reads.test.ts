/**
 * Three applications with embedded members mostly read, in process and over gRPC, while they are
 * killed, paused and partitioned. Porcupine must accept their history, by default, with local reads,
 * and with threads whose applications make mostly direct reads.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { needs, scaled } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';
import { type Fault, FaultInjectedCluster, memberNames } from '../support/cluster/fault-injected-cluster.ts';
import { freshRandom } from '../support/cluster/storm.ts';
import { waitFor } from '../support/servers/kvd-process.ts';
import { porcupineProgram, runPorcupine } from '../support/workloads/porcupine.ts';
import { historyOf, readMostlyProgram as program } from '../support/workloads/read-mostly.ts';

const series = {
  local: 'quorate_local_reads_total{result="local"}',
  fallback: 'quorate_local_reads_total{result="fallback"}',
  hits: 'quorate_read_cache_hits_total',
} as const;
type Result = keyof typeof series;

const durationMs = 1_000 * scaled(120);
const options = { ...needs(porcupineProgram), timeout: durationMs + 300_000 };
const scrapeEveryMs = 200;

const modes = ['by default', 'with local reads', 'with threads and direct reads'] as const;

test.for(modes)('reads are linearizable under faults %s', options, async (mode) => {
  const isLocal = mode !== 'by default';
  const isCached = mode === 'with threads and direct reads';
  const cluster = await FaultInjectedCluster.start(freshRandom(), {
    program,
    programFlags: isCached ? ['--thread', '--cached'] : [],
    localReaders: isLocal ? memberNames : [],
  });
  onTestFinished(() => cluster.close());
  const endMs = performance.now() + durationMs;
  const isOver = (): boolean => performance.now() > endMs;
  const metrics = cluster.endpoints.map((endpoint) => new ReadMetrics(endpoint));
  // Faults should hit members that serve reads, and a member gets no lease for a while after one.
  const gauge = isLocal ? 'quorate_read_lease_held 1' : 'etcd_server_has_leader 1';
  const areReady = async (): Promise<true | undefined> =>
    metrics.every(({ page }) => page.includes(`\n${gauge}`)) || undefined;
  const ready = (): Promise<true> => waitFor(`${gauge} on every member`, 200_000, areReady);
  let isRunning = true;
  const scraping = metrics.map(async (member) => {
    for (; isRunning; await sleep(scrapeEveryMs)) await member.scrape();
  });
  const kinds: Fault[] = ['kill', 'pause', 'suspend', 'cut', ...(isCached ? (['block'] as const) : [])];
  const faults = await cluster.suffer(kinds, isOver, ready).finally(() => {
    isRunning = false;
  });
  await Promise.all([cluster.kill(), ...scraping]);

  const history = historyOf(cluster);
  const reads = history.filter((line) => line.includes('"op":"get"')).length;
  const writes = history.length - reads;
  const total = (result: Result): number => metrics.reduce((sum, { totals }) => sum + totals[result], 0);
  const [local, fallback, hits] = [total('local'), total('fallback'), total('hits')];
  console.log(JSON.stringify({ mode, faults, reads, writes, local, fallback, hits }));
  expect(await runPorcupine(history.join('\n'))).toBe('ok');
  expect(Math.min(reads, writes)).toBeGreaterThan(0);
  if (isLocal) expect(local).toBeGreaterThan(fallback);
  else expect([local, hits]).toEqual([0, 0]);
  if (isCached) expect(hits / reads).toBeGreaterThan(0.5);
});

/** Sums a member's counters over its restarts. A kill loses the reads since the last scrape. */
class ReadMetrics {
  readonly totals: Record<Result, number> = { local: 0, fallback: 0, hits: 0 };
  /** The last response, or an empty string if the member did not respond. */
  page = '';
  readonly #last: Record<Result, number> = { local: 0, fallback: 0, hits: 0 };
  readonly #url: string;

  constructor(endpoint: string) {
    this.#url = `http://${endpoint}/metrics`;
  }

  async scrape(): Promise<void> {
    const page = await fetch(this.#url, { signal: AbortSignal.timeout(5_000) })
      .then((response) => response.text())
      .catch(() => '');
    this.page = page;
    for (const result of Object.keys(series) as Result[]) {
      const last = this.#last[result];
      const count = Number.parseFloat(page.split(`\n${series[result]} `)[1] ?? `${last}`);
      this.totals[result] += count >= last ? count - last : count;
      this.#last[result] = count;
    }
  }
}
