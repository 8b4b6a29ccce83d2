/**
 * Browses a collection of 500,000 records with two indexes in the dashboard. Prints how long each step
 * takes, and the member's CPU time while the view stays open.
 */
import { loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { scaled } from '@quorate/base/testing';
import { Collection } from 'quorate/collection';
import { expect, test } from 'vitest';
import { cpuSecondsOf } from '../support/cpu-time.ts';
import { find, nextPage, shownIds } from '../support/dashboard/collection-page.ts';
import { DashboardFixture, needsChromium } from '../support/dashboard/dashboard-fixture.ts';

type User = { readonly email: string; readonly city: string };

const fixture = new DashboardFixture();
const recordCount = scaled(500_000);
const idleMs = 20_000;

test('browses half a million records with reads of one page', { ...needsChromium, timeout: 1_800_000 }, async () => {
  const { client, cluster, url } = await fixture.start(1);
  const users = new Collection<User>(client, 'users', { unique: ['email'], indexes: ['city'] });
  await users.putAll(records(), { timeoutMs: 120_000 });

  const dashboard = await fixture.open(url, 'watch');
  const { page } = dashboard;
  const pid = cluster.members[0]!.pid!;
  const report: string[] = [];
  const responseBytes: number[] = [];
  page.on('response', (response) => {
    if (response.url().includes('/v3/kv/')) responseBytes.push(Number(response.headers()['content-length']));
  });
  const measure = async <T>(name: string, step: () => Promise<T>): Promise<T> => {
    const [startMs, startSeconds] = [performance.now(), cpuSecondsOf(pid)];
    const result = await step();
    const cpuMs = 1_000 * (cpuSecondsOf(pid) - startSeconds);
    report.push(`${name}: ${(performance.now() - startMs).toFixed()} ms, with ${cpuMs.toFixed()} ms of CPU time`);
    return result;
  };
  await measure('a view without reads stays open', () => sleep(idleMs));
  await measure('list', async () => {
    await dashboard.go('collections');
    await page.getByRole('cell', { name: recordCount.toLocaleString('en') }).waitFor();
  });
  await measure('the list stays open', () => sleep(idleMs));
  const first = await measure('first page', async () => {
    await page.getByRole('link', { name: 'users', exact: true }).click();
    return shownIds(page);
  });
  const email = `${1_000_000 + recordCount - 1}@example.com`;
  const unique = await measure('find by email', () => find(page, { by: 'email (unique)', values: { email } }));
  const inOslo = await measure('find by city', () => find(page, { by: 'city', values: { city: 'Oslo' } }));
  inOslo.push(...(await measure('next page', () => nextPage(page))));
  await measure('the page stays open', () => sleep(idleMs));
  console.log(`at a load average of ${loadavg()[0]!.toFixed(1)}\n${report.join('\n')}`);

  expect(first).toEqual([...(await users.map({}, { limit: 20 })).keys()]);
  expect(unique).toEqual([...(await users.map({ email })).keys()]);
  expect(inOslo).toEqual([...(await users.map({ city: 'Oslo' }, { limit: 40 })).keys()]);
  expect(responseBytes.length).toBeGreaterThan(0);
  expect(Math.max(...responseBytes)).toBeLessThan(50_000);
});

function* records(): Generator<[string, User]> {
  for (let i = 1_000_000; i < 1_000_000 + recordCount; i++)
    yield [`u${i}`, { email: `${i}@example.com`, city: i % 2 ? 'Oslo' : 'Lima' }];
}
