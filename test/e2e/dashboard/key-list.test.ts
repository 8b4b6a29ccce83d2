/** Tests the list of the Keys view: the ranges that a user may read, and the position of the selected key. */
import { op } from 'quorate/client';
import { expect, test } from 'vitest';
import { DashboardFixture, needsChromium, pollOptions } from '../../support/dashboard/dashboard-fixture.ts';
import { addUsers } from '../../support/security/users.ts';

const fixture = new DashboardFixture();

test('lists the keys of a permission that is not a prefix', needsChromium, async () => {
  const { client, cluster, url } = await fixture.start(1);
  for (const key of ['shard/0', 'shard/b', 'shard/c/1', 'shard/l', 'shard/m', 'w/1', 'x/1', 'y'])
    await client.kv.put(key, `value of ${key}`);
  await addUsers(cluster.endpoints[0]!, [{ name: 'carol' }]);
  await client.auth.roleAdd('shards');
  await client.auth.roleGrantPermission('shards', 'READWRITE', 'shard/a', { end: 'shard/m' });
  await client.auth.roleGrantPermission('shards', 'READ', 'x', { end: '\0' });
  await client.auth.userGrantRole('carol', 'shards');
  await client.auth.enable();
  const dashboard = await fixture.open(url);
  const { page } = dashboard;
  const listing = page.getByRole('region', { name: 'Keys' });
  const expectList = (total: string, entries: readonly string[]): Promise<void> =>
    expect.poll(() => listing.locator('[role=status], li').allInnerTexts(), pollOptions).toEqual([total, ...entries]);
  await dashboard.logIn('carol', 'carol');
  await dashboard.visit('Keys');

  await page.getByRole('link', { name: 'shard/a' }).click();
  await expectList('3 keys', ['b', 'c/', 'l']);
  await listing.getByRole('link', { name: 'l', exact: true }).click();
  await page.getByText('value of shard/l').waitFor();
  await expectList('3 keys', ['b', 'c/', 'l']);
  await listing.getByRole('button', { name: 'Add key' }).waitFor();
  // Deleting the prefix would delete more than the listed keys.
  expect(await listing.getByRole('button', { name: 'Delete' }).count()).toBe(0);
  await listing.getByRole('link', { name: 'c/' }).click();
  await expectList('1 key', ['1']);
  await listing.getByRole('link', { name: 'shard/' }).click();
  await expectList('3 keys', ['b', 'c/', 'l']);

  await listing.getByRole('link', { name: 'all keys' }).click();
  await page.getByRole('link', { name: 'keys from x' }).click();
  await expectList('2 keys', ['x/', 'y']);
});

test.for([1280, 390])('shows a key from the end of a long list in a window of %i px', needsChromium, async (width) => {
  const { client, url } = await fixture.shared();
  const success = Array.from({ length: 120 }, (_, i) => op.put(`long/${100 + i}`, 'line\n'.repeat(200)));
  await client.kv.txn({ success });
  const { page } = await fixture.open(url, 'keys?prefix=long/', { viewport: { width, height: 800 } });
  await page.getByRole('link', { name: '219' }).click();
  const detail = page.getByRole('region', { name: 'Selected key' });
  await detail.getByText('Modified at revision').waitFor();
  const { y, height } = (await detail.getByRole('heading', { name: 'long/219' }).boundingBox())!;
  expect(y).toBeGreaterThanOrEqual(0);
  expect(y + height).toBeLessThanOrEqual(800);
});
