/**
 * Browses a collection of 500,000 records with two indexes in the dashboard. Prints how long each step
 * takes, and the member's CPU time while the view stays open.
 */
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { scaled } from '@quorate/base/testing';
import type * as formats from '@quorate/recipes/browser';
import { op } from 'quorate/client';
import { Collection } from 'quorate/collection';
import { expect, test } from 'vitest';
import { cpuSecondsOf } from '../support/cpu-time.ts';
import { find, nextPage, shownIds } from '../support/dashboard/collection-page.ts';
import { DashboardFixture, needsChromium } from '../support/dashboard/dashboard-fixture.ts';
import { root } from '../support/root.ts';

type User = { readonly email: string; readonly city: string };

// Only the dashboard bundles this module, so it has no built form.
const { CollectionKeys }: typeof formats = await import(join(root, 'packages/recipes/src/browser/index.ts'));
const fixture = new DashboardFixture();
const recordCount = scaled(500_000);
const recordsPerTxn = 500;
const idleMs = 20_000;

test('browses half a million records with reads of one page', { ...needsChromium, timeout: 1_800_000 }, async () => {
  const { client, cluster, url } = await fixture.start(1, ['--max-txn-ops', String(3 * recordsPerTxn)]);
  const users = new Collection<User>(client, 'users', { unique: ['email'], indexes: ['city'] });
  await users.ready();
  // Without another writer, the records and their entries need no checks.
  const keys = new CollectionKeys('users');
  const { indexes } = (await client.json.get<{ indexes: formats.Index[] }>(keys.schema))!;
  const putsOf = (i: number): ReturnType<typeof op.put>[] => {
    const [id, user] = [`u${1_000_000 + i}`, { email: `${1_000_000 + i}@example.com`, city: i % 2 ? 'Oslo' : 'Lima' }];
    const entries = indexes.flatMap((index) => keys.place(index, id, user).keys);
    return [op.put(keys.record(id), JSON.stringify(user)), ...entries.map((key) => op.put(key, id))];
  };
  let next = 0;
  const fill = async (): Promise<void> => {
    while (next < recordCount) {
      const success = Array.from({ length: recordsPerTxn }, () => putsOf(next++)).flat();
      await client.kv.txn({ success }, { timeoutMs: 120_000 });
    }
  };
  await Promise.all(Array.from({ length: 4 }, fill));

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
    await page.getByRole('cell', { name: next.toLocaleString('en') }).waitFor();
  });
  await measure('the list stays open', () => sleep(idleMs));
  const first = await measure('first page', async () => {
    await page.getByRole('link', { name: 'users', exact: true }).click();
    return shownIds(page);
  });
  const email = `${1_000_000 + next - 1}@example.com`;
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
