/**
 * Lets the dashboard measure the largest prefixes of 1,000,000 keys, while a client reads and writes.
 * Prints that client's latencies before and during the measurement, and the member's CPU time.
 */
import { loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { scaled } from '@quorate/base/testing';
import { type Client, op } from 'quorate/client';
import { expect, test } from 'vitest';
import { cpuSecondsOf } from '../support/cpu-time.ts';
import { DashboardFixture, needsChromium } from '../support/dashboard/dashboard-fixture.ts';

const fixture = new DashboardFixture();
const keyCount = scaled(1_000_000);
const keysPerTxn = 100;

/** Alternates a put and a get until `end` settles, and returns their latencies in ms, sorted. */
async function probeUntil(client: Client, end: Promise<unknown>): Promise<number[]> {
  let isOver = false;
  const ended = end.finally(() => {
    isOver = true;
  });
  const latencies: number[] = [];
  while (!isOver) {
    const startMs = performance.now();
    await (latencies.length % 2 === 0 ? client.kv.put('probe', 'x') : client.kv.get('probe'));
    latencies.push(performance.now() - startMs);
    await sleep(5);
  }
  await ended;
  return latencies.sort((a, b) => a - b);
}

function summaryOf(latencies: readonly number[]): string {
  const at = (share: number): string => latencies[Math.floor(share * (latencies.length - 1))]!.toFixed(1);
  return `${latencies.length} calls, p50 ${at(0.5)} ms, p99 ${at(0.99)} ms, max ${at(1)} ms`;
}

test('measures a million keys while the member serves other calls', {
  ...needsChromium,
  timeout: 1_800_000,
}, async () => {
  const { client, cluster, url } = await fixture.start(1);
  // Each user is a folder, and the large values come last, after a small one.
  const keyOf = (i: number): string => (i % 2 === 0 ? `orders/${10_000_000 + i}` : `users/${10_000_000 + i}/name`);
  let next = 0;
  const fill = async (): Promise<void> => {
    while (next < keyCount) {
      const success = Array.from({ length: keysPerTxn }, () => op.put(keyOf(next), 'x'.repeat(next++ % 2 ? 20 : 100)));
      await client.kv.txn({ success });
    }
  };
  await Promise.all(Array.from({ length: 16 }, fill));
  await client.kv.put('videos/README', '');
  for (let i = 0; i < 1_000; i++) await client.kv.put(`videos/v${1_000 + i}`, Buffer.alloc(100_000));

  const { page } = await fixture.open(url);
  const before = await probeUntil(client, sleep(10_000));
  const pid = cluster.members[0]!.pid!;
  const [startMs, startCpuSeconds] = [performance.now(), cpuSecondsOf(pid)];
  await page.getByRole('button', { name: 'Show largest keys' }).click();
  await page.getByText(/^Measured [\d,]+ of [\d,]+ keys…$/).waitFor();
  const rows = page.getByRole('table', { name: 'Largest current keys' }).locator('tbody tr');
  const during = await probeUntil(client, rows.first().waitFor({ timeout: 0 }));
  const tookMs = performance.now() - startMs;
  console.log(
    `measured in ${(tookMs / 1_000).toFixed(1)} s, with ${(cpuSecondsOf(pid) - startCpuSeconds).toFixed(1)} s ` +
      `of the member's CPU time, at a load average of ${loadavg()[0]!.toFixed(1)}\n` +
      `before: ${summaryOf(before)}\nduring: ${summaryOf(during)}`,
  );

  const row = (path: string, keys: number, bytes: number): string[] => [
    path,
    `${(bytes / 2 ** 20).toFixed(1)} MiB`,
    keys.toLocaleString('en'),
  ];
  expect(await Promise.all([0, 1, 2].map((i) => rows.nth(i).getByRole('cell').allInnerTexts()))).toEqual([
    row('videos/', 1_001, 13 + 1_000 * 100_012),
    row('orders/', next / 2, (next / 2) * 115),
    row('users/', next / 2, (next / 2) * 39),
  ]);
  // A stall would delay a call for much of the measurement, however fast the host is.
  expect(during.at(-1)).toBeLessThan(tookMs / 10);
});
