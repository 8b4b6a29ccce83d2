/**
 * Tests that the dashboard's advice and labels follow the state of the whole cluster: free space,
 * fleets, lock holders, leases, workers and new members.
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { env, execPath } from 'node:process';
import { Deferred } from '@quorate/base';
import type { Locator, Page } from 'playwright-core';
import { open } from 'quorate';
import { type Client, op } from 'quorate/client';
import { Queue } from 'quorate/queue';
import { schedule } from 'quorate/scheduler';
import { expect, onTestFinished, test } from 'vitest';
import { DashboardFixture, needsChromium, pollOptions } from '../../support/dashboard/dashboard-fixture.ts';
import { Fleet } from '../../support/fleet/fleet.ts';
import { memberFlags, ServerProcess } from '../../support/launcher.ts';
import { freePorts } from '../../support/ports.ts';
import { calm, kvdProgram } from '../../support/servers/kvd-process.ts';

const fixture = new DashboardFixture();
const smallQuota = ['--quota-backend-bytes', String(2 * 2 ** 20)];
const healthy = 'The cluster is accepting reads and writes';

function expectText(locator: Locator, pattern: RegExp): Promise<void> {
  return expect.poll(() => locator.innerText(), pollOptions).toMatch(pattern);
}

async function confirm(page: Page, verb: string): Promise<void> {
  await page.getByRole('button', { name: `${verb}…` }).click();
  await page.getByRole('dialog').getByRole('button', { name: verb }).click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

/** Fills the store until the alarm, and then deletes and compacts two of every three keys, which frees no page. */
async function fragment(client: Client): Promise<void> {
  const batches: string[][] = [];
  const fill = async (): Promise<never> => {
    for (;;) {
      const keys = Array.from({ length: 120 }, (_, i) => `fill/${batches.length}/${i}`);
      await client.kv.txn({ success: keys.map((key) => op.put(key, Buffer.alloc(400))) });
      batches.push(keys);
    }
  };
  await expect(fill()).rejects.toThrow('database space exceeded');
  let revision = 0;
  for (const keys of batches) {
    const success = keys.filter((_, i) => i % 3 !== 0).map((key) => op.delete(key));
    ({ revision } = (await client.kv.txn({ success })).header);
  }
  await client.kv.compact(revision, { physical: true });
}

test('warns while another member is nearly full, and advises only defragmenting it', needsChromium, async () => {
  const { client, cluster, url } = await fixture.start(2, [...smallQuota, ...calm]);
  await fragment(client);
  await client.maintenance.defragment(cluster.endpoints[0]);
  await client.maintenance.alarmDisarmAll();
  const { page } = await fixture.open(url);
  const findings = page.locator('.findings');
  await expectText(findings, /The database on m2 is \d+% full/);
  expect(await findings.getByRole('listitem').allInnerTexts()).toEqual([expect.stringMatching(/^Defragment m2,/)]);
  expect(await findings.getByRole('button').count()).toBe(0);
  await client.maintenance.defragment(cluster.endpoints[1]);
  await page.getByText(healthy).waitFor();
});

test('starts with the next step, and advises only disarming once the space is free', needsChromium, async () => {
  const { client, url } = await fixture.start(1, smallQuota);
  await fragment(client);
  const { page } = await fixture.open(url);
  const steps = page.locator('.findings').getByRole('listitem');
  await steps.first().waitFor();
  const [next] = await steps.allInnerTexts();
  await confirm(page, 'Defragment m1');
  await expect.poll(() => steps.allInnerTexts(), pollOptions).toEqual([expect.stringMatching(/^Disarm the alarm/)]);
  expect(next).toMatch(/Defragment m1,/);
  expect(await page.locator('.findings').innerText()).not.toMatch(/is full/);
  await confirm(page, 'Disarm alarms');
  await page.getByText(healthy).waitFor();
});

test('warns about current keys, but not about history that is compacted automatically', needsChromium, async () => {
  const { client, url } = await fixture.start(1, [...smallQuota, '--auto-compaction-on-nospace']);
  const fill = async (keyOf: (i: number) => string): Promise<number> => {
    for (let i = 0; ; i++) {
      const { header } = await client.kv.put(keyOf(i), Buffer.alloc(50_000));
      await client.maintenance.defragment();
      const { dbSizeInUse, dbSizeQuota } = await client.maintenance.status();
      if (dbSizeInUse > 0.82 * dbSizeQuota) return header.revision;
    }
  };
  const revision = await fill(() => 'rewritten');
  const { page } = await fixture.open(url);
  await expectText(page.locator('.findings'), new RegExp(healthy));
  await client.kv.compact(revision, { physical: true });
  await fill((i) => `kept/${i}`);
  await expectText(page.locator('.findings'), /The database on m1 is \d+% full/);
});

test('shows a caller that waits for a nested lock as a waiter', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const [acquired, released] = [new Deferred<void>(), new Deferred<void>()];
  const inner = client.withLock(
    'order/7',
    () => {
      acquired.resolve();
      return released.promise;
    },
    { ttl: 600 },
  );
  await acquired.promise;
  let hasRun = false;
  const outer = client.withLock(
    'order',
    () => {
      hasRun = true;
    },
    { ttl: 600 },
  );
  onTestFinished(async () => void (await Promise.all([released.resolve(), inner, outer])));
  const { page } = await fixture.open(url, 'locks');
  const lock = page.locator('.queue').filter({ has: page.getByRole('heading', { name: 'order', exact: true }) });
  await lock.waitFor();
  expect(await lock.getByRole('listitem').allInnerTexts()).toEqual([
    expect.stringMatching(/^✓ holder.*with key order\/7\//s),
    expect.stringMatching(/^waiting, #1.*with key order\/[^/]+$/s),
  ]);
  expect(hasRun).toBe(false);
});

test('offers a fleet no membership change, and makes no claim about it without a quorum', needsChromium, async () => {
  const other = env['QUORATE_DASHBOARD_KVD'];
  const opener: typeof open = other === undefined ? open : createRequire(other)('quorate').open;
  const fleet = new Fleet(await freePorts(3), { voters: 3 });
  const options = { open: opener, listenClientUrls: ['http://127.0.0.1:0'], dashboard: true };
  const [first] = await Promise.all([0, 1, 2].map((i) => fleet.start(i, options)));
  const dashboard = await fixture.open(`http://127.0.0.1:${first!.clientPorts[0]}`, 'maintenance');
  const { page } = dashboard;
  await page.getByRole('row', { name: /^r2/ }).waitFor();
  expect(await page.getByRole('button', { name: /Add member|Remove|Promote/ }).allInnerTexts()).toEqual([]);
  await page.getByText("The fleet's leader adds, promotes and removes members.").waitFor();

  await dashboard.visit('Cluster');
  await expectText(page.getByRole('main'), /Safe to stop a replica\s+yes/);
  await Promise.all([fleet.stop(1), fleet.stop(2)]);
  await page.getByText('Unreachable: r1 and r2.').waitFor();
  expect(await page.getByRole('main').innerText()).not.toMatch(/Safe to stop|3 of 3/);
});

test('finds a lease by its hex ID, and says that its keys may be unrelated', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const { id: lease } = await client.lease.grant(600);
  await client.kv.txn({ success: ['one', 'other'].map((key) => op.put(key, '', { lease })) });
  const { page } = await fixture.open(url, 'leases');
  await page.getByLabel('Lease ID').fill(lease.toString(16));
  await page.getByRole('button', { name: 'Find' }).click();
  await page
    .getByRole('row', { name: `${lease.toString(16)} selected` })
    .getByRole('button')
    .click();
  await page.getByRole('dialog').getByText('The keys may be unrelated').waitFor();
  expect(page.url()).toContain(`leases?id=${lease.toString(16)}`);
});

test('asks before a new watch discards the recorded events', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const { page } = await fixture.open(url, 'watch');
  const press = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
  await page.getByLabel('Key prefix to watch').fill('recorded');
  await press('Watch');
  await page.getByText('No events yet.').waitFor();
  await client.kv.put('recorded', '');
  await page.getByRole('link', { name: 'recorded' }).waitFor();
  await press('Stop');
  page.once('dialog', (dialog) => void dialog.dismiss());
  await press('Watch');
  expect(await page.getByRole('link', { name: 'recorded' }).count()).toBe(1);
  page.once('dialog', (dialog) => void dialog.accept());
  await press('Watch');
  await page.getByText('No events yet.').waitFor();
});

test('shows the job of a worker that has lost its lease as interrupted', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await new Queue(client, 'crashed').add({}, { id: 'job' });
  const { id: lease } = await client.lease.grant(600);
  await client.kv.txn({
    success: [
      op.delete('queue/crashed/ready/', { prefix: true }),
      op.put('queue/crashed/active/w1/job', ''),
      op.put('queue/crashed/worker/w1', '{}', { lease }),
    ],
  });
  const { page } = await fixture.open(url, 'queues?queue=crashed');
  await page.getByText('Running on w1').waitFor();
  await client.lease.revoke(lease);
  await page.getByText('Interrupted on w1').waitFor();
});

test('attributes an error to its run, and says why a schedule cannot be removed', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  let runs = 0;
  const report = schedule(client, 'report', { cron: '0 0 0 1 1 * 2999', attempts: 1 }, () => {
    if (++runs === 1) throw new Error('the first run failed');
  });
  onTestFinished(() => report.close());
  for (const _ of [1, 2]) await expect.poll(() => report.runNow(), pollOptions).toBe(true);
  const { page } = await fixture.open(url, 'queues?queue=schedule:report');
  await expectText(page.getByRole('article', { name: 'Last outcome' }), /completed.*an earlier run failed/s);
  await page.getByText('can be removed once no process declares it').waitFor();
});

test('shows a repeated notice for its full time', needsChromium, async () => {
  const { url } = await fixture.shared();
  const { page } = await fixture.open(url, 'maintenance', { hasClock: true });
  await page.clock.pauseAt(Date.now() + 600_000);
  const notice = page.getByText('Defragmented m1.');
  for (const _ of [1, 2]) {
    await confirm(page, 'Defragment m1');
    await notice.waitFor();
    await page.clock.runFor(6_000);
  }
  expect(await notice.count()).toBe(1);
  await page.clock.runFor(3_000);
  await notice.waitFor({ state: 'detached' });
});

test("keeps a new member's command, and shows its lag on a follower", needsChromium, async () => {
  const { client, cluster } = await fixture.start(2, calm);
  const { leader, header } = await client.maintenance.status(cluster.endpoints[0]);
  const url = `http://${cluster.endpoints[leader === header?.memberId ? 1 : 0]}`;
  const [peerUrl = '', clientUrl = ''] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  const dashboard = await fixture.open(url, 'maintenance');
  const { page } = dashboard;
  const dialog = page.getByRole('dialog');
  const add = async (name: string): Promise<void> => {
    await page.getByRole('button', { name: 'Add member…' }).click();
    await dialog.getByLabel('Name').fill(name);
    await dialog.getByLabel('Peer URL').fill(peerUrl);
    await dialog.getByRole('button', { name: 'Add member' }).click();
  };
  const printed = page.getByRole('main').locator('code', { hasText: /^kvd / });
  await add('chosen');
  await expectText(printed, /--name chosen /);
  const command = await printed.innerText();
  await add('rejected');
  await dialog.getByText('another member has this peer URL').waitFor();
  page.once('dialog', (question) => void question.accept());
  await page.reload();
  expect(await printed.innerText()).toBe(command);

  const initialCluster = `${cluster.members[0]!.options.initialCluster},chosen=${peerUrl}`;
  const flags = memberFlags({
    name: 'chosen',
    dataDir: 'chosen',
    peerUrl,
    clientUrl,
    initialCluster,
    logLevel: 'warn',
  });
  const args = [execPath, kvdProgram, ...flags, ...calm, '--initial-cluster-state', 'existing'];
  const learner = new ServerProcess(args, join(cluster.directory, 'chosen.log'), { cwd: cluster.directory });
  onTestFinished(async () => void (await learner.kill()));
  await dashboard.visit('Cluster');
  await expectText(page.getByRole('row', { name: 'learner' }).locator('[data-title="Lag (entries)"]'), /^\d+$/);
});
