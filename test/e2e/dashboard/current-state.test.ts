/**
 * Tests that what the dashboard shows is true or marked as old: measured sizes, lists that follow
 * their data, counts, the health of a member, and the commands that it prints.
 */
import { join } from 'node:path';
import { env, execPath } from 'node:process';
import { Deferred } from '@quorate/base';
import type { Locator, Page, Route } from 'playwright-core';
import { Client, op } from 'quorate/client';
import { Queue } from 'quorate/queue';
import { schedule } from 'quorate/scheduler';
import { expect, onTestFinished, test } from 'vitest';
import { DashboardFixture, needsChromium, pollOptions } from '../../support/dashboard/dashboard-fixture.ts';
import { isHealthy, memberFlags, ServerProcess } from '../../support/launcher.ts';
import { freePorts } from '../../support/ports.ts';
import { enableUsers } from '../../support/security/users.ts';
import { kvdProgram } from '../../support/servers/kvd-process.ts';

const fixture = new DashboardFixture();

async function confirm(scope: Locator, verb: string): Promise<void> {
  await scope.getByRole('button', { name: `${verb}…` }).click();
  await scope.page().getByRole('dialog').getByRole('button', { name: verb }).click();
}

/** Returns the cells of the first row of the table with the given name, once it has appeared. */
async function firstRow(page: Page, name: string): Promise<string[]> {
  const row = page.getByRole('table', { name }).locator('tbody tr').first();
  await row.waitFor();
  return row.getByRole('cell').allInnerTexts();
}

const numbered = (prefix: string, length: number): string[] => Array.from({ length }, (_, i) => `${prefix}${100 + i}`);

test('measures what fills a store, also in its history, and offers the repairs', needsChromium, async () => {
  const { client, url } = await fixture.start(1, ['--quota-backend-bytes', String(4 * 1024 * 1024)]);
  await Promise.all(numbered('users/', 200).map((key) => client.kv.put(key, 'x'.repeat(300))));
  const queue = new Queue(client, 'mails');
  await queue.add({}, { delayMs: 86_400_000 });
  const fill = async (): Promise<void> => {
    for (let i = 0; i < 200; i++) await queue.add('x'.repeat(40_000));
  };
  await expect(fill()).rejects.toThrow('database space exceeded');
  const { kvs } = await client.kv.get('queue/mails/job/', { prefix: true });
  const jobBytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  const jobs = ['queue/mails/job/', `${(jobBytes / 2 ** 20).toFixed(1)} MiB`, String(kvs.length)];

  const dashboard = await fixture.open(url, 'cluster', { hasClock: true });
  const { page } = dashboard;
  const card = page.getByRole('article').filter({ hasText: 'Writes are rejected' });
  await card.getByRole('button', { name: 'Show largest keys' }).click();
  expect(await firstRow(page, 'Largest')).toEqual(jobs);

  // The result outlasts a visit to one of its links, and the keys that it has measured.
  await card.getByRole('link', { name: 'queue/mails/job/' }).click();
  await page.getByRole('region', { name: 'Keys' }).waitFor();
  await client.kv.delete('queue/', { prefix: true });
  await page.clock.setSystemTime(Date.now() + 330_000);
  await page.goBack();
  await card
    .getByText(/as measured at .+ \([56] min ago\)/)
    .first()
    .waitFor();
  expect(await firstRow(page, 'Largest')).toEqual(jobs);

  await dashboard.skipToNextPoll();
  await page.getByText(/including [\d.]+ MiB of history/).waitFor();
  await card.getByRole('button', { name: 'Measure again' }).click();
  expect(await firstRow(page, 'Largest writes')).toEqual(jobs);
  expect(await firstRow(page, 'Largest current keys')).toEqual(['users/', '60.4 KiB', '200']);

  await confirm(card, 'Defragment m1');
  await page.getByText('Defragmented m1.').waitFor();
});

test('ends a page of the measurement early if the values suddenly get large', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  onTestFinished(async () => void (await client.kv.delete('uploads/', { prefix: true })));
  // After 127 small keys, the page asks for 128 keys, which have 36 MB.
  await client.kv.txn({ success: numbered('uploads/a', 127).map((key) => op.put(key, '')) });
  for (const key of numbered('uploads/b', 36)) await client.kv.put(key, Buffer.alloc(1_000_000));
  const { page } = await fixture.open(url);
  const pages: Promise<{ kvs: unknown[] }>[] = [];
  page.on('response', (response) => {
    if (response.request().postData()?.includes('"limit":128')) pages.push(response.json());
  });
  await page.getByRole('button', { name: 'Show largest keys' }).click();
  expect(await firstRow(page, 'Largest')).toEqual(['uploads/', '34.3 MiB', '163']);
  expect((await pages[0]!).kvs.length).toBeLessThan(10);
});

// The tests of leases come before those of workers and schedules, whose leases they would count.
test('returns to the previous page when the last lease of a page is revoked', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const leases = await Promise.all(Array.from({ length: 51 }, () => client.lease.grant(600)));
  onTestFinished(async () => void (await Promise.allSettled(leases.map(({ id }) => client.lease.revoke(id)))));
  const { page } = await fixture.open(url, 'leases');
  const rows = page.getByRole('table', { name: 'Leases' }).locator('tbody tr');
  await page.getByRole('button', { name: 'Next' }).click();
  await expect.poll(() => rows.count(), pollOptions).toBe(1);
  await confirm(rows, 'Revoke lease');
  await expect.poll(() => rows.count(), pollOptions).toBe(50);
});

/** Grants a lease with these keys, and opens the Leases view. */
async function openLease(keys: readonly string[]): Promise<{ page: Page; attach: (key: string) => Promise<unknown> }> {
  const { client, url } = await fixture.shared();
  const { id: lease } = await client.lease.grant(600);
  onTestFinished(async () => void (await Promise.allSettled([client.lease.revoke(lease)])));
  const attach = (key: string): Promise<unknown> => client.kv.put(key, '', { lease });
  await Promise.all(keys.map(attach));
  return { page: (await fixture.open(url, 'leases')).page, attach };
}

test('does not report an outdated number of keys for a revoked lease', needsChromium, async () => {
  const { page, attach } = await openLease(['held/1', 'held/2']);
  await page.getByRole('button', { name: 'Revoke lease…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByText('held/2').waitFor();
  await Promise.all(['held/3', 'held/4', 'held/5'].map(attach));
  await dialog.getByRole('button', { name: 'Revoke lease' }).click();
  expect(await page.getByText('Revoked the lease').innerText()).toBe('Revoked the lease and deleted its keys.');
});

test('lists all keys of a lease, in its row and before it is revoked', needsChromium, async () => {
  const keys = numbered('attached/', 25);
  const { page } = await openLease(keys);
  const expectAll = async (scope: Locator, hidden: number): Promise<void> => {
    await scope.getByRole('button', { name: `Show ${hidden} more keys` }).click();
    await expect.poll(() => scope.locator('.key').allInnerTexts(), pollOptions).toEqual(keys);
  };
  await expectAll(page.getByRole('table', { name: 'Leases' }), 22);
  await page.getByRole('button', { name: 'Revoke lease…' }).click();
  await expectAll(page.getByRole('dialog'), 15);
});

test('counts all waiters of a lock', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const { id: lease } = await client.lease.grant(600);
  onTestFinished(async () => void (await client.lease.revoke(lease)));
  const put = (key: string) => op.put(`${key}.${lease.toString(16)}`, '', { lease });
  await client.kv.txn({ success: numbered('busy/', 120).map(put) });
  // This key belongs to another lock, which does not wait for the first.
  await client.kv.txn({ success: [put('busy/inner/1')] });
  const { page } = await fixture.open(url, 'locks');
  expect(await page.getByText(/^lock, .+ waiting$/).innerText()).toBe('lock, 119 waiting');
});

test('follows the active job while their number stays the same', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const queue = new Queue(client, 'renders');
  const released = { first: new Deferred<void>(), second: new Deferred<void>() };
  for (const id of Object.keys(released)) await queue.add({}, { id });
  const worker = queue.work(({ id }) => released[id as keyof typeof released].promise);
  const dashboard = await fixture.open(url, 'queues?queue=renders', { hasClock: true });
  const { page } = dashboard;
  await page.getByRole('button', { name: 'Active (1)' }).click();
  const running = page.getByRole('article').filter({ hasText: 'Running on' }).getByRole('link');
  await expect.poll(() => running.allInnerTexts(), pollOptions).toEqual(['first']);
  released.first.resolve();
  await expect.poll(async () => (await queue.get('second'))?.state, pollOptions).toBe('active');
  await dashboard.skipToNextPoll();
  await expect.poll(() => running.allInnerTexts(), pollOptions).toEqual(['second']);
  released.second.resolve();
  await worker.close();
});

test('does not pause a queue that does not exist', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await new Queue(client, 'mails').add({});
  const dashboard = await fixture.open(url);
  const { page } = dashboard;
  for (const name of ['mails ', 'mails/job']) {
    await dashboard.go(`queues?queue=${encodeURIComponent(name)}`);
    await page.getByText(`There is no queue named “${name}”`).waitFor();
    expect(await page.getByRole('button', { name: 'Pause' }).count()).toBe(0);
  }

  // The queue disappears just before the request arrives.
  await dashboard.go('queues?queue=mails');
  await page.route('**/v3/kv/txn', async (route) => {
    if (route.request().postData()?.includes('request_put')) await client.kv.delete('queue/mails/', { prefix: true });
    await route.continue();
  });
  await confirm(page.getByRole('main'), 'Pause');
  await page.getByText('Rejected: the queue does not exist.').waitFor();
  expect((await client.kv.get('queue/mails', { prefix: true })).count).toBe(0);
});

test('shows more keys once per page, and says when that fails', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const keys = numbered('paged/', 650);
  await Promise.all(keys.map((key) => client.kv.put(key, '')));
  const dashboard = await fixture.open(url, 'keys?prefix=paged/', { hasClock: true });
  const { page } = dashboard;
  const rows = page.getByRole('region', { name: 'Keys' }).getByRole('listitem');
  const more = page.getByRole('button', { name: 'Show more' });
  await more.waitFor();
  await page.route('**/v3/kv/range', (route) => route.abort());
  await more.dblclick();
  await page.getByText(/Loading failed: .+ The data below is from/).waitFor();
  expect(await rows.count()).toBe(200);
  await page.unroute('**/v3/kv/range');
  await dashboard.skipToNextPoll();
  await expect
    .poll(() => rows.allInnerTexts(), pollOptions)
    .toEqual(keys.slice(0, 400).map((key) => key.slice('paged/'.length)));
});

test('gives up on a request without a response, but waits for a long action', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.text.put('silent', 'old');
  const dashboard = await fixture.open(url, 'keys?prefix=silent&key=silent', { hasClock: true });
  const { page } = dashboard;
  const detail = page.getByRole('region', { name: 'Selected key' });
  /** Holds back the request to `path` that `trigger` causes and that contains `body`, and then skips time. */
  const hold = async (path: string, trigger: () => Promise<void>, skippedMs: number, body = ''): Promise<Route> => {
    const held = new Deferred<Route>();
    await page.route(`**/v3/${path}`, (route) =>
      route.request().postData()?.includes(body) ? held.resolve(route) : route.fallback(),
    );
    await trigger();
    const route = await held.promise;
    await page.clock.fastForward(skippedMs);
    return route;
  };
  await detail.getByText('old', { exact: true }).waitFor();
  await hold('kv/range', () => dashboard.skipToNextPoll(), 20_000, `{"key":"${btoa('silent')}","revision"`);
  await detail.getByText(/Loading failed: this member is not responding. The data below is from/).waitFor();

  await hold('kv/txn', () => confirm(detail, 'Delete key'), 20_000);
  await page.getByText('Not confirmed: this member is not responding.').waitFor();
  await page.getByRole('button', { name: 'Cancel' }).click();

  await dashboard.go('maintenance');
  const defragment = await hold(
    'maintenance/defragment',
    () => confirm(page.getByRole('main'), 'Defragment m1'),
    3_000_000,
  );
  await defragment.continue();
  await page.getByText('Defragmented m1.').waitFor();
});

test('reports no success for a prefix that has vanished, or without an alarm', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.kv.put('vanished/key', '');
  const dashboard = await fixture.open(url, 'keys?prefix=vanished/');
  const { page } = dashboard;
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'Delete 1 key…' }).click();
  await client.kv.delete('vanished/key');
  await dialog.getByRole('button', { name: 'Delete 1 key' }).click();
  await dialog.getByText('Nothing left to do: no key has this prefix.').waitFor();
  await dialog.getByRole('button', { name: 'Cancel' }).click();
  await dashboard.go('maintenance');
  await confirm(page.getByRole('main'), 'Disarm alarms');
  await dialog.getByText('Nothing left to do: no alarm is active.').waitFor();
});

test('compacts to a revision as the page prints it, and rejects other text', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await Promise.all(Array.from({ length: 1_000 }, () => client.kv.put('counter', '')));
  const { page } = await fixture.open(url, 'maintenance');
  await page.getByText('Defragments only this member').waitFor();
  await page.getByRole('button', { name: 'Compact…' }).click();
  const dialog = page.getByRole('dialog');
  const compact = async (text: string): Promise<void> => {
    await dialog.getByLabel('Up to revision').fill(text);
    await dialog.getByRole('button', { name: 'Compact' }).click();
  };
  await compact('10,00');
  await dialog.getByText('Failed: the revision must be a positive whole number').waitFor();
  await compact('1,000');
  await page.getByText('Compacted up to revision 1,000.').waitFor();
  await expect(client.kv.get('counter', { revision: 999 })).rejects.toThrow('compacted');
  await client.kv.get('counter', { revision: 1_000 });
});

test('shows when a schedule runs, and warns if it is overdue or paused', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const record = { cron: '0 6 * * *', dueMs: Date.now() - 90_000_000, nextMs: Date.now() - 3_600_000 };
  await client.json.put('queue/schedule:abandoned/last-run', record);
  await new Queue(client, 'schedule:report').pause();
  const report = schedule(client, 'report', { cron: '0 0 12 1 6 * 2999' }, () => {});
  onTestFinished(() => report.close());
  const dashboard = await fixture.open(url);
  const { page } = dashboard;
  const overdue = page.getByRole('article', { name: 'Overdue schedules' }).getByRole('link');
  await expect.poll(() => overdue.allInnerTexts(), pollOptions).toEqual(['abandoned']);
  await dashboard.go('queues?queue=schedule:report');
  await page.getByText('0 0 12 1 6 * 2999').waitFor();
  await page.getByText(/Jun \d, 2999/).waitFor();
  await confirm(page.getByRole('main'), 'Run now');
  await page.getByText('Enqueued a run. The schedule is paused, so the run waits').waitFor();
});

/** Runs a shell command in which `kvd` is the program under test, and waits until that member is healthy. */
async function startMember(command: string, clientUrl: string): Promise<void> {
  const { client, cluster } = await fixture.shared();
  const script = `node=$1 program=$2; kvd() { exec "$node" "$program" "$@"; }; ${command}`;
  const args = ['sh', '-c', script, 'sh', execPath, env['QUORATE_DASHBOARD_KVD'] ?? kvdProgram];
  const member = new ServerProcess(args, join(cluster.directory, 'added.log'), { cwd: cluster.directory });
  onTestFinished(async () => {
    await member.kill();
    const { members } = await client.cluster.memberList();
    for (const { id, isLearner } of members) if (isLearner) await client.cluster.memberRemove(id);
  });
  await member.waitFor('the new member', 100_000, () => isHealthy(new URL(clientUrl).host));
}

async function freeUrls(): Promise<readonly [string, string]> {
  const [first, second] = await freePorts(2);
  return [`http://127.0.0.1:${first}`, `http://127.0.0.1:${second}`];
}

test('prints a command with which a new member joins', needsChromium, async () => {
  const { url } = await fixture.shared();
  const [peerUrl, clientUrl] = await freeUrls();
  const dashboard = await fixture.open(url, 'maintenance', { hasClock: true });
  const { page } = dashboard;
  await page.getByRole('button', { name: 'Add member…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Name').fill("bob's host");
  await dialog.getByLabel('Peer URL').fill(peerUrl);
  await dialog.getByLabel('Client URL').fill(clientUrl);
  const printed = page.locator('code', { hasText: /^kvd / });
  const command = await printed.innerText();
  await dialog.getByRole('button', { name: 'Add member' }).click();
  await dialog.waitFor({ state: 'detached' });
  expect(await printed.innerText()).toBe(command);
  await startMember(command, clientUrl);
  await dashboard.skipToNextPoll();
  await page.getByRole('row', { name: "bob's host learner" }).waitFor();
  expect(await printed.count()).toBe(0);
});

test("shows a learner's own status and keys, and says that it accepts no login", needsChromium, async () => {
  const { client, cluster } = await fixture.shared();
  const [peerUrl, clientUrl] = await freeUrls();
  await client.kv.put('replicated', 'to the learner');
  await client.cluster.memberAdd([peerUrl], { isLearner: true });
  const initialCluster = `${cluster.members[0]!.options.initialCluster},m2=${peerUrl}`;
  const flags = memberFlags({ name: 'm2', dataDir: 'm2', peerUrl, clientUrl, initialCluster, logLevel: 'warn' });
  await startMember(`kvd ${flags.join(' ')} --initial-cluster-state existing`, clientUrl);
  const dashboard = await fixture.open(clientUrl);
  const { page } = dashboard;
  await page.getByText('This member is a learner').waitFor();
  expect(await page.getByText(/not responding|accepting reads and writes/).count()).toBe(0);
  await dashboard.go('keys?key=replicated');
  await page.getByText('to the learner').waitFor();

  await enableUsers(cluster.endpoints[0]!, []);
  const root = new Client({ endpoints: cluster.endpoints, username: 'root', password: 'root' });
  onTestFinished(async () => void (await root.auth.disable().finally(() => root.close())));
  await page.reload();
  await page.getByText('This member is a learner, which accepts no login.').waitFor();
});

test('shows a limited user the leases of the keys that it can read', needsChromium, async () => {
  const { client, cluster, url } = await fixture.start(1);
  for (const keys of [['shop/own'], ['other/own'], ['shop/shared', 'other/shared']]) {
    const { id: lease } = await client.lease.grant(600);
    for (const key of keys) await client.kv.put(key, '', { lease });
  }
  await enableUsers(cluster.endpoints[0]!, [{ name: 'alice', access: 'READ', prefix: 'shop/' }]);
  const dashboard = await fixture.open(url);
  await dashboard.logIn('alice', 'alice');
  await dashboard.visit('Leases');
  const cells = dashboard.page.locator('td[data-title="Keys"]');
  await expect
    .poll(async () => (await cells.allInnerTexts()).sort(), pollOptions)
    .toEqual(['includes keys that you cannot read', 'shop/own']);
});

test('makes no claim about health once its member has stopped', needsChromium, async () => {
  const { cluster, url } = await fixture.shared();
  const dashboard = await fixture.open(url, 'cluster', { hasClock: true });
  const { page } = dashboard;
  await page.getByText('The cluster is accepting reads and writes').waitFor();
  await cluster.members[0]!.kill('SIGKILL');
  await dashboard.skipToNextPoll();
  await page.getByText('No response since').waitFor();
  await expect.poll(() => page.getByText('✓').count(), pollOptions).toBe(0);
  await page.getByText("The cluster's health is unknown").waitFor();
});
