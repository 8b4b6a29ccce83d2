/** Tests in Chromium how the dashboard shows changes of keys: in a watch, in the key list and in a key's history. */
import { rmSync } from 'node:fs';
import type { Locator, Page } from 'playwright-core';
import { Client, op } from 'quorate/client';
import { expect, onTestFinished, test } from 'vitest';
import { DashboardFixture, needsChromium, pollOptions } from '../../support/dashboard/dashboard-fixture.ts';

const fixture = new DashboardFixture();
const press = (scope: Page | Locator, name: string): Promise<void> =>
  scope.getByRole('button', { name, exact: true }).click();

async function startWatch(page: Page, prefix: string): Promise<void> {
  await page.getByLabel('Key prefix to watch').fill(prefix);
  await Promise.all([page.waitForResponse('**/v3/watch'), press(page, 'Watch')]);
  await page.getByText('No events yet.').waitFor();
}

/** Waits until the watch lists events with exactly these values, given oldest first. */
function expectValues(page: Page, values: readonly string[]): Promise<void> {
  const cells = page.locator('td[data-title="Value"]');
  return expect.poll(() => cells.allInnerTexts(), pollOptions).toEqual(values.toReversed());
}

test('resumes a watch after a restart, and names the revisions that were compacted', needsChromium, async () => {
  const { client, cluster, url } = await fixture.shared();
  const member = cluster.members[0]!;
  const { page } = await fixture.open(url, 'watch');
  await startWatch(page, 'restart/');
  await client.text.put('restart/key', 'before');
  await expectValues(page, ['before']);
  const disconnect = (): Promise<unknown> => page.route('**/v3/watch', (route) => route.abort());
  await disconnect();
  await member.kill('SIGKILL');
  member.start();
  await member.healthy();
  await client.text.put('restart/key', 'between');
  await page.unrouteAll();
  await client.text.put('restart/key', 'after');
  await expectValues(page, ['before', 'between', 'after']);
  expect(await page.getByRole('main').innerText()).not.toMatch(/waiting|missing/);

  await disconnect();
  await page.getByText('The watch is waiting to continue').waitFor();
  for (const value of ['lost', 'lost too']) await client.text.put('restart/key', value);
  const { revision } = (await client.kv.delete('restart/key')).header;
  await client.kv.compact(revision, { physical: true });
  await page.unrouteAll();
  await page.getByText(`Events of revisions ${revision - 2} to ${revision - 1} may be missing`).waitFor();
  await expectValues(page, ['before', 'between', 'after', '']);
});

test('lists the events of a pause when it ends', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const { page } = await fixture.open(url, 'watch');
  await startWatch(page, 'pause/');
  await client.text.put('pause/key', '1');
  await expectValues(page, ['1']);
  await press(page, 'Pause');
  for (const value of ['2', '3']) await client.text.put('pause/key', value);
  await page.getByText('3 events, 0/s').waitFor();
  await expectValues(page, ['1']);
  await press(page, 'Pause');
  await expectValues(page, ['1', '2', '3']);
});

test('pages through a watch, which continues while another view is open', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const { page } = await fixture.open(url, 'watch');
  await startWatch(page, 'pages/');
  const values = Array.from({ length: 150 }, (_, i) => String(i));
  for (const part of [values.slice(0, 75), values.slice(75)])
    await client.kv.txn({ success: part.map((value) => op.put(`pages/${value}`, value)) });
  await expectValues(page, values.slice(50));
  await press(page, 'Older');
  await expectValues(page, values.slice(0, 50));
  await page.getByRole('link', { name: 'pages/7', exact: true }).click();
  await page.getByRole('heading', { name: 'pages/7' }).waitFor();
  await client.text.put('pages/late', 'late');
  await page.goBack();
  await page.getByText('151 events').waitFor();
  await expectValues(page, values.slice(0, 50));
  for (const _ of [1, 2]) await press(page, 'Newer');
  await expectValues(page, [...values.slice(51), 'late']);
});

test('shortens a value between characters', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const { page } = await fixture.open(url, 'watch');
  await startWatch(page, 'long/');
  await client.text.put('long/key', `a${'日'.repeat(80)}`);
  await expectValues(page, [`a${'日'.repeat(39)} … 241 bytes`]);
});

test('loads in a seventh tab while six others watch', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const { page } = await fixture.open(url, 'watch');
  const openTab = async (view: string): Promise<Page> => {
    const tab = await page.context().newPage();
    await tab.goto(`${url}/dashboard#/${view}`);
    return tab;
  };
  const tabs = [page, ...(await Promise.all(Array.from({ length: 5 }, () => openTab('watch'))))];
  await Promise.all(tabs.map((tab) => startWatch(tab, 'tabs/')));
  await (await openTab('cluster')).getByText('The cluster is accepting reads and writes').waitFor();
  await client.text.put('tabs/key', 'seen');
  for (const tab of tabs) await expectValues(tab, ['seen']);
});

test('keeps a watch and an edit through the loss of the leader', needsChromium, async () => {
  const { client, cluster } = await fixture.start(3);
  await client.text.put('failover/edited', 'old');
  const isLeader = async (endpoint: string): Promise<boolean> =>
    /^etcd_server_is_leader 1/m.test(await (await fetch(`http://${endpoint}/metrics`)).text());
  let leader = -1;
  await expect
    .poll(async () => (leader = (await Promise.all(cluster.endpoints.map(isLeader))).indexOf(true)), pollOptions)
    .not.toBe(-1);
  const follower = cluster.members[(leader + 1) % 3]!;
  const dashboard = await fixture.open(`http://${follower.endpoint}`, 'watch');
  const { page } = dashboard;
  await startWatch(page, 'failover/');
  await dashboard.go('keys?key=failover/edited');
  await press(page, 'Edit');
  await page.getByRole('textbox', { name: 'Value' }).fill('draft');
  await client.text.put('failover/key', 'before');
  await cluster.members[leader]!.kill('SIGKILL');
  await client.text.put('failover/key', 'after');
  await press(page, 'Save');
  await page.getByText('Saved at revision').waitFor();
  await dashboard.visit('Watch');
  await expectValues(page, ['before', 'after', 'draft']);
  expect(dashboard.errors).toEqual([]);
});

test('drops a deleted key from the list and the count, and extends an open history', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  for (const key of ['list/a', 'list/b']) await client.text.put(key, 'first');
  const dashboard = await fixture.open(url, 'keys?prefix=list/&key=list/a', { hasClock: true });
  const { page } = dashboard;
  const listing = page.getByRole('region', { name: 'Keys' });
  await listing.getByText('2 keys', { exact: true }).waitFor();
  await press(page, 'Delete key…');
  await press(page.getByRole('dialog'), 'Delete key');
  await listing.getByText('1 key', { exact: true }).waitFor();
  await expect.poll(() => listing.getByRole('listitem').allInnerTexts(), pollOptions).toEqual(['b']);
  await page.getByRole('heading', { name: 'Deleted at' }).waitFor();
  await client.text.put('list/a', 'second');
  await dashboard.skipToNextPoll();
  await expect
    .poll(
      async () => (await page.locator('.history h3').allInnerTexts()).map((text) => text.split(' ')[0]),
      pollOptions,
    )
    .toEqual(['Created', 'Deleted', 'Created']);
});

test('finds a deleted key whose name starts another key', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  for (const key of ['users/1234', 'users/12340']) await client.text.put(key, `value of ${key}.`);
  await client.kv.delete('users/1234');
  const { page } = await fixture.open(url, 'keys');
  await page.getByLabel('Key prefix').fill('users/1234');
  await press(page, 'Search');
  await page.getByRole('link', { name: 'Look up' }).click();
  await press(page, 'History');
  await page.getByText('value of users/1234.').waitFor();
});

test('restores the exact bytes of a version, unless the key has changed', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const bytes = Buffer.concat([Buffer.from('a\r\nمی\u200cخواهم\n'), Buffer.from([0, 0xff, 0x0a])]);
  await client.kv.put('restored', bytes);
  await client.kv.delete('restored');
  const dashboard = await fixture.open(url, 'keys?key=restored', { hasClock: true });
  const { page } = dashboard;
  const dialog = page.getByRole('dialog');
  const restoreOldest = (): Promise<void> => press(page.locator('.history > li').last(), 'Restore…');
  await press(page, 'History');
  await restoreOldest();
  await press(dialog, 'Restore');
  await page.getByText('Restored at revision').waitFor();
  expect((await client.kv.get('restored')).kvs[0]?.value).toEqual(bytes);

  await page.locator('.history > li').nth(2).waitFor();
  await client.text.put('restored', 'newer');
  await dashboard.skipToNextPoll();
  await page.locator('.history > li').nth(3).waitFor();
  await restoreOldest();
  await client.text.put('restored', 'newest');
  await dashboard.skipToNextPoll();
  // The dialog must compare with the version that the user saw, although the history has moved on.
  await page.locator('.history > li').nth(4).waitFor();
  await press(dialog, 'Restore');
  await dialog.getByText('Rejected: the key was modified by another client').waitFor();
  await press(dialog, 'Cancel');
  await restoreOldest();
  await press(dialog, 'Restore');
  await dialog.waitFor({ state: 'detached' });
  expect((await client.kv.get('restored')).kvs[0]?.value).toEqual(bytes);
});

test('restores a version beyond the first page of the history, and one of a past state', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.kv.compact((await client.kv.put('hot', 'good')).header.revision);
  const { revision } = (await client.kv.put('hot', 'better')).header;
  await Promise.all(Array.from({ length: 501 }, (_, i) => client.kv.put('hot', `bad ${i}`)));
  const dashboard = await fixture.open(url, 'keys?key=hot');
  const { page } = dashboard;
  const restore = async (scope: Page | Locator): Promise<string | undefined> => {
    await press(scope, 'Restore…');
    await press(page.getByRole('dialog'), 'Restore');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    return client.text.get('hot');
  };
  await press(page, 'History');
  await press(page, `Versions before revision ${revision + 2}`);
  const entries = page.locator('.history > li');
  await expect.poll(() => entries.count(), pollOptions).toBe(3);
  expect(await page.getByText('(current)').count()).toBe(0);
  expect(await restore(entries.last())).toBe('good');

  await dashboard.go(`keys?key=hot&at=${revision}`);
  await page.getByText(`As of revision ${revision}:`).waitFor();
  expect(await restore(page)).toBe('better');
});

test('shows a change at the end of a long line, and one of whitespace in JSON', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const long = 'x'.repeat(3_000);
  for (const value of [`${long}one`, `${long}two`, '{"a":1}', '{"a": 1}']) await client.text.put('diffed', value);
  const { page } = await fixture.open(url, 'keys?key=diffed');
  await press(page, 'History');
  for (const text of [/removed: …x+one/, /added: …x+two/, 'removed: {"a":1}', 'added: {"a": 1}'])
    await page.getByText(text).waitFor();
});

test('explains a compacted past, and fits the search form on a phone with large text', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.text.put('past', 'old');
  await client.kv.compact((await client.kv.put('past', 'new')).header.revision);
  const dashboard = await fixture.open(url, 'keys?at=1', { viewport: { width: 390, height: 844 } });
  const { page } = dashboard;
  await page.getByText('the history at that revision has been compacted').waitFor();
  for (const size of ['18px', '20px', '24px']) {
    await page.evaluate(`document.documentElement.style.fontSize = '${size}'`);
    const [prefix, separator] = await Promise.all(
      ['Key prefix', 'Separator'].map(async (label) => (await page.getByLabel(label).boundingBox())!),
    );
    expect(prefix!.x + prefix!.width <= separator!.x || prefix!.y + prefix!.height <= separator!.y, size).toBe(true);
    expect(await dashboard.horizontalOverflow(), size).toBeLessThanOrEqual(0);
  }
});

test('does not continue a watch or a history in a store that was wiped', needsChromium, async () => {
  const { client, cluster, url } = await fixture.shared();
  const member = cluster.members[0]!;
  const { page: watch } = await fixture.open(url, 'watch');
  await startWatch(watch, 'wiped');
  await client.text.put('wiped', 'old');
  const { revision } = (await client.kv.put('wiped', 'old store')).header;
  await expectValues(watch, ['old', 'old store']);
  const dashboard = await fixture.open(url, 'keys?key=wiped', { hasClock: true });
  const { page } = dashboard;
  await press(page, 'History');
  await page.getByText('added: old store').waitFor();

  // Both pages reach the new store only after it has passed their revision.
  for (const tab of [page, watch]) await tab.route('**/v3/watch', (route) => route.abort());
  await member.kill('SIGKILL');
  rmSync(member.options.directory, { recursive: true });
  member.start();
  await member.healthy();
  const fresh = new Client({ endpoints: cluster.endpoints });
  onTestFinished(() => fresh.close());
  await fresh.text.put('wiped', 'new store');
  await Promise.all(Array.from({ length: revision }, () => fresh.kv.put('other', '')));
  for (const tab of [page, watch]) await tab.unrouteAll();
  const warning = watch.getByText('The watch stopped: the store was wiped or restored.');
  await warning.waitFor();
  await dashboard.skipToNextPoll();
  await page.locator('.history').getByText('new store').waitFor();
  expect([await page.locator('.history > li').count(), await warning.count()]).toEqual([1, 1]);
});
