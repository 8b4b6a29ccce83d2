/**
 * Tests the dashboard in Chromium against three members: every view, member failures, TLS and
 * login, and that stored data is rendered as visible text and never executed.
 */
import { once } from 'node:events';
import { hostname } from 'node:os';
import { pid } from 'node:process';
import { Deferred } from '@quorate/base';
import type { Browser, Locator, Page } from 'playwright-core';
import { type Client, op } from 'quorate/client';
import { type ActiveJob, JobCanceledError, Queue } from 'quorate/queue';
import { type Run, schedule } from 'quorate/scheduler';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { chromiumProgram, DashboardPage } from '../../support/dashboard/dashboard-browser.ts';
import { addDeadJobs, fillForDashboard, longLine, markup } from '../../support/dashboard/dashboard-data.ts';
import { DashboardFixture, needsChromium, pollOptions } from '../../support/dashboard/dashboard-fixture.ts';
import { freePorts } from '../../support/ports.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { enableUsers } from '../../support/security/users.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

/** The title of each view, and a text that appears once it has loaded its data. */
const views: Readonly<Record<string, string>> = {
  Cluster: 'Storage on m1',
  Load: 'Write p50',
  Keys: 'shop/',
  Collections: 'email (unique)',
  Watch: 'Key prefix to watch',
  Leases: 'services/billing-1',
  'Locks and elections': 'scheduler on host-b',
  'Queues and schedules': '0 3 * * *',
  'Standby groups': 'rack-1',
  Maintenance: 'Save snapshot',
  'Users and roles': 'Authentication is',
};

const fixture = new DashboardFixture();
let cluster: KvdCluster;
let data: { close: () => Promise<void> };
let browser: Browser;
let client: Client;

beforeAll(async () => {
  if (chromiumProgram === undefined) return;
  ({ cluster, client } = await fixture.start(3));
  browser = await fixture.browser();
  data = await fillForDashboard(cluster.endpoints);
});

afterAll(() => data?.close());

async function visitAll(dashboard: DashboardPage, look: (title: string) => Promise<void>): Promise<void> {
  for (const [title, text] of Object.entries(views)) {
    await dashboard.visit(title);
    await dashboard.page.getByRole('main').getByText(text).first().waitFor();
    await look(title);
  }
}

test('shows when a key expires', needsChromium, async () => {
  const { id: lease } = await client.lease.grant(9_000);
  await client.kv.put('expiring', 'value', { lease });
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  await dashboard.go('keys?key=expiring');
  const detail = dashboard.page.getByRole('region', { name: 'Selected key' });
  await expect.poll(() => detail.innerText(), pollOptions).toContain('expires in 2 h');
  await client.lease.revoke(lease);
  await expect.poll(() => detail.innerText(), pollOptions).toContain('This key does not exist');
  await dashboard.close();
});

test('renders every view accessibly, using only the gateway and /metrics', needsChromium, async () => {
  const url = `http://${cluster.endpoints[0]}`;
  const dashboard = await DashboardPage.open(browser, url, { viewport: { width: 390, height: 844 } });
  await visitAll(dashboard, async (title) => {
    expect(await dashboard.accessibilityViolations(), title).toEqual([]);
    expect(await dashboard.horizontalOverflow(), title).toBeLessThanOrEqual(0);
  });
  const others = [...dashboard.requestedUrls].filter(
    (path) => !/\/(?:v3\/[a-z/-]+|metrics|dashboard(?:\/.*)?)$/.test(path),
  );
  expect(others).toEqual([]);
  expect([...dashboard.requestedUrls].every((path) => path.startsWith(url))).toBe(true);
  expect(dashboard.errors).toEqual([]);
  await dashboard.close();
});

test('renders keys and values as text and never executes them', needsChromium, async () => {
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const { page } = dashboard;
  const value = page.getByRole('region', { name: 'Value' });
  await dashboard.go('keys?prefix=odd/');
  await page.getByLabel('Separator').fill('');
  await page.getByLabel('Separator').press('Enter');
  await page.getByRole('link', { name: `odd/${markup}` }).click();
  await expect.poll(() => value.innerText(), pollOptions).toBe(markup);
  await page.getByRole('link', { name: 'U+202E' }).click();
  await expect.poll(() => value.innerText(), pollOptions).toContain('userU+202Egnp.exe\\x07');
  await page.getByRole('link', { name: 'odd/long' }).click();
  await page.getByRole('button', { name: 'Show all' }).click();
  await expect.poll(async () => (await value.innerText()).length, pollOptions).toBe(longLine.length);
  expect(await page.title()).toBe('Keys · quorate');
  expect(dashboard.errors).toEqual([]);
  await dashboard.close();
});

test('rejects an edit after a concurrent change and lists every version in the history', needsChromium, async () => {
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[1]}`);
  const { page } = dashboard;
  const write = async (value: string): Promise<void> => {
    const body = JSON.stringify({ key: btoa('shop/config/color'), value: btoa(value) });
    await fetch(`http://${cluster.endpoints[1]}/v3/kv/put`, { method: 'POST', body });
  };
  await dashboard.go('keys?prefix=shop/config/&key=shop/config/color');
  await page.getByRole('button', { name: 'Edit' }).click();
  await page.getByRole('textbox', { name: 'Value' }).fill('violet');
  await write('yellow');
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByText('the key was modified by another client').waitFor();
  await page.getByRole('button', { name: 'Keep my text' }).click();
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByRole('region', { name: 'Value' }).getByText('violet').waitFor();
  await page.getByRole('button', { name: 'History' }).click();
  for (const color of ['red', 'green', 'blue', 'yellow', 'violet']) await page.getByText(color).first().waitFor();
  await dashboard.go('keys?key=shop/config/gone');
  await page.getByRole('button', { name: 'History' }).click();
  await page.getByText('was here').waitFor();
  await dashboard.close();
});

test('does not deny a change whose response a proxy has replaced', needsChromium, async () => {
  await client.text.put('proxied', 'off');
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[1]}`);
  const { page } = dashboard;
  await dashboard.go('keys?key=proxied');
  await page.route('**/v3/kv/txn', async (route) => {
    await route.fetch();
    await route.fulfill({ status: 502, contentType: 'text/html', body: '<h1>Bad Gateway</h1>' });
  });
  const unconfirmed = 'Not confirmed: no valid response from the member (HTTP status 502)';
  await page.getByRole('button', { name: 'Edit' }).click();
  await page.getByRole('textbox', { name: 'Value' }).fill('on');
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByRole('alert').getByText(unconfirmed).waitFor();
  expect(await page.getByRole('textbox', { name: 'Value' }).inputValue()).toBe('on');
  expect(await client.text.get('proxied')).toBe('on');

  // A failure that arrives after its dialog has closed appears as a notice.
  const closed = new Deferred<void>();
  await page.route('**/v3/kv/txn', (route) => closed.promise.then(() => route.fallback()));
  await page.getByRole('button', { name: 'Delete key…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete key' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Close' }).click();
  await page.locator('dialog').waitFor({ state: 'detached' });
  closed.resolve();
  await page.getByRole('status').getByText(`Delete key. ${unconfirmed}`).waitFor();
  await client.kv.delete('proxied');
  await dashboard.close();
});

test('warns before an edit turns a JSON value into other text', needsChromium, async () => {
  const body = JSON.stringify({ key: btoa('shop/config/color'), value: btoa('{"state":30}') });
  await fetch(`http://${cluster.endpoints[1]}/v3/kv/put`, { method: 'POST', body });
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[1]}`);
  const { page } = dashboard;
  const warning = page.getByText('The stored value is JSON, but this text is not');
  const edit = (text: string) => page.getByRole('textbox', { name: 'Value' }).fill(text);
  await dashboard.go('keys?prefix=shop/config/&key=shop/config/color');
  await page.getByRole('button', { name: 'Edit' }).click();
  await edit('{state:31}');
  await warning.waitFor();
  await edit('{"state":31}');
  await warning.waitFor({ state: 'detached' });
  await edit('violet');
  await page.getByRole('button', { name: 'Save anyway' }).click();
  await page.getByRole('region', { name: 'Value' }).getByText('violet').waitFor();
  await page.getByRole('button', { name: 'Edit' }).click();
  await edit('{state:32}');
  expect(await warning.count()).toBe(0);
  await dashboard.close();
});

test('shows keys as of a past time, combined with a typed prefix', needsChromium, async () => {
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const { page } = dashboard;
  const hourMs = 3_600_000;
  // The value was red five hours ago, and nothing has changed in the last three hours.
  const stamps = [
    [5, 2],
    [3, 4],
  ].map(([ago, revision]) => {
    const time = new Date(Date.now() - ago! * hourMs).toISOString();
    return `quorate_noted_revision{time="${time}"} ${revision}`;
  });
  await page.route('**/metrics?past-revisions', (route) => route.fulfill({ body: stamps.join('\n') }));
  await page.reload();
  await dashboard.go('keys?prefix=shop/config/&key=shop/config/color');
  await page
    .getByText(/^ · before .+ \(more than 5 h ago\)$/)
    .first()
    .waitFor();
  await page.getByLabel('As of').selectOption({ label: await optionText(page, '4 h ago') });
  await page.getByRole('region', { name: 'Value' }).getByText('red').waitFor();
  await page.getByLabel('Key prefix').click();
  await page.keyboard.type('sho');
  await page.getByLabel('As of').selectOption({ label: await optionText(page, '2 h ago') });
  await page.getByRole('listitem').getByRole('link', { name: 'shop/' }).waitFor();
  expect(await page.getByRole('heading', { name: 'shop/config/color' }).count()).toBe(0);
  await dashboard.close();
});

async function optionText(page: Page, beginning: string): Promise<string> {
  return page.getByLabel('As of').locator('option', { hasText: beginning }).innerText();
}

test('names the holder of a lock and restores the Keys view after navigating away', needsChromium, async () => {
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const { page } = dashboard;
  await dashboard.go('keys?prefix=shop/config/&key=shop/config/color');
  await dashboard.visit('Locks and elections');
  await page.getByText(`${hostname()}, process ${pid}`).first().waitFor();
  await dashboard.visit('Keys');
  await page.getByRole('heading', { name: 'shop/config/color' }).waitFor();
  // A narrow screen fits only the list.
  await page.setViewportSize({ width: 390, height: 844 });
  await dashboard.visit('Locks and elections');
  await dashboard.visit('Keys');
  await page.getByRole('link', { name: 'limits' }).waitFor();
  expect(await page.getByRole('heading', { name: 'shop/config/color' }).count()).toBe(0);
  await dashboard.go('keys?key=services/billing-1');
  await page.getByRole('region', { name: 'Selected key' }).locator('dd a').click();
  await page.getByRole('row', { name: 'selected' }).getByText('services/billing-1').waitFor();
  await dashboard.close();
});

function cells(page: Page, name: string): Promise<string[]> {
  return page.getByRole('row', { name }).getByRole('cell').allInnerTexts();
}

async function confirm(job: Locator, verb: string): Promise<void> {
  await job.getByRole('button', { name: `${verb}…` }).click();
  await job.page().getByRole('dialog').getByRole('button', { name: verb }).click();
}

test('shows queues and schedules using bounded reads, and renders job data as text', needsChromium, async () => {
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`, {
    viewport: { width: 390, height: 844 },
  });
  const { page } = dashboard;
  const ranges: { range_end?: string; limit?: number; count_only?: boolean }[] = [];
  page.on('request', (request) => {
    if (request.url().endsWith('/kv/range')) ranges.push(request.postDataJSON());
    if (request.url().endsWith('/kv/txn'))
      for (const op of request.postDataJSON().success) ranges.push(op.request_range);
  });
  const nextMs = (await client.json.get<{ nextMs: number }>('queue/schedule:nightly-report/last-run'))!.nextMs;
  const nextTime = await page.evaluate<string>(
    `new Date(${nextMs}).toLocaleTimeString(undefined, { timeStyle: 'medium' })`,
  );
  const findings = (name: string): Promise<string[]> =>
    page.getByRole('article', { name }).getByRole('listitem').allInnerTexts();
  await expect
    .poll(() => findings('Dead jobs (5)'), pollOptions)
    .toEqual(['webhooks: 3 dead jobs', 'emails: 2 dead jobs']);
  expect(await findings('Failing schedules (1)')).toEqual([
    expect.stringMatching(/^backup: 1 failed run in a row, .* upload failed: access denied$/),
  ]);
  await dashboard.visit('Queues and schedules');
  expect(await cells(page, 'emails')).toEqual([
    'emails',
    '! paused',
    '121',
    '1',
    '0',
    '2',
    '–',
    '0',
    expect.stringMatching(/^\d+ (s|min)/),
  ]);
  expect(await cells(page, 'thumbnails')).toEqual(['thumbnails', 'idle', '0', '0', '0', '0', '–', '1', '–']);
  expect((await cells(page, 'invoices')).slice(2)).toEqual(['0', '0', '0', '0', '13', '0', '–']);
  expect((await cells(page, 'nightly-report'))[1]).toBe('idle');
  expect((await cells(page, 'nightly-report')).at(-1)).toContain(nextTime);
  expect((await cells(page, 'payments')).slice(1, 4)).toEqual(['! retrying', '0', '25']);
  expect(await cells(page, 'backup')).toEqual(
    expect.arrayContaining(['✕ failing', '✕ failed upload failed: access denied']),
  );

  await dashboard.go('queues?queue=schedule:backup');
  await page.getByRole('article', { name: 'Last outcome' }).getByText('1 failed run in a row').waitFor();
  await dashboard.go('queues?queue=payments');
  const retries = page.getByRole('article').filter({ hasText: /Next attempt at.*503 Service Unavailable/ });
  await expect.poll(() => retries.count(), pollOptions).toBe(10);

  await dashboard.go('queues?queue=emails');
  await page.getByRole('article', { name: 'digest-77' }).getByText('Ready since').waitFor();
  await page.getByRole('article', { name: 'welcome-1041' }).getByText('Caused by: 550 mailbox unavailable').waitFor();
  await page.getByRole('button', { name: 'Ready (121)' }).click();
  await expect.poll(() => page.getByRole('article').getByText('Ready since').count(), pollOptions).toBe(11);

  expect(await page.getByText('Completed').count()).toBe(0);

  await dashboard.go('queues?queue=invoices');
  await page.getByRole('article', { name: 'Job invoice-21' }).waitFor();
  expect(await dashboard.accessibilityViolations()).toEqual([]);

  await dashboard.go('queues?queue=webhooks');
  const job = page.getByRole('article', { name: markup });
  await job.getByText('Data', { exact: true }).click();
  expect(await job.getByRole('region', { name: 'Job data' }).innerText()).toBe(JSON.stringify(markup));
  expect(await job.getByRole('paragraph').innerText()).toBe(markup);
  expect(await page.getByRole('article', { name: 'Job invalid' }).getByRole('button').allInnerTexts()).toEqual([
    'Remove…',
  ]);
  expect(await page.title()).toBe('Queues and schedules · quorate');
  expect(await dashboard.accessibilityViolations()).toEqual([]);
  expect(await dashboard.horizontalOverflow()).toBeLessThanOrEqual(0);

  expect(ranges.length).toBeGreaterThan(0);
  expect(ranges.filter(({ range_end, limit, count_only }) => range_end && !limit && !count_only)).toEqual([]);
  expect(dashboard.errors).toEqual([]);
  await dashboard.close();
});

test('warns of jobs that could run but have no worker', needsChromium, async () => {
  const dueMs = Date.now() - 1_000;
  const keys = ['overdue/delayed', 'schedule:on-demand/ready', 'crashed/active'].map((path) => `queue/${path}/`);
  await client.kv.put(`${keys[0]}${dueMs * 1_000}-4999-a`, '');
  await client.kv.put(`${keys[1]}4999-${dueMs * 1_000}-a`, '');
  await client.kv.put(`${keys[2]}gone/a`, '1');
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const rows = dashboard.page.getByRole('article', { name: 'Queues without workers' }).getByRole('listitem');
  // The paused `emails`, the delayed `reminders` and the history of `invoices` have no worker either.
  await expect
    .poll(() => rows.allInnerTexts(), pollOptions)
    .toEqual(['imports: 300 waiting jobs', 'overdue: 1 waiting job', 'crashed: 1 interrupted job']);
  for (const prefix of keys) await client.kv.delete(prefix, { prefix: true });
  await dashboard.close();
});

test('lists completed jobs newest first, and keeps the page until it is reloaded', needsChromium, async () => {
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const { page } = dashboard;
  const jobs = page.getByRole('article', { name: /^Job / });
  const ids = (): Promise<string[]> => jobs.getByRole('link').allInnerTexts();
  const invoices = (...orders: number[]): string[] => orders.map((order) => `invoice-${order}`);
  await dashboard.go('queues?queue=invoices');
  await expect.poll(ids, pollOptions).toEqual(invoices(10, 21, 20, 19, 18, 17, 16, 15, 14, 13));
  expect(await jobs.first().innerText()).toMatch(
    /Completed at .+ 2 of 5 attempts used.+\nAdded at .+ waited \d.+ started at .+ ran for \d.+\s+An earlier attempt/,
  );
  for (const i of [0, 1]) await jobs.nth(i).getByText('Result', { exact: true }).click();
  expect(await jobs.first().getByRole('region', { name: 'Job result' }).innerText()).toBe(JSON.stringify(markup));
  expect(await jobs.getByRole('button').allInnerTexts()).toEqual(['Show all']);
  await page.getByRole('button', { name: 'Next' }).click();
  await expect.poll(ids, pollOptions).toEqual(invoices(12, 11, 10));
  await page.getByRole('button', { name: 'Previous' }).click();
  await jobs.nth(9).waitFor();

  // Retention keeps the count at 13, so only the newest key shows the change.
  const queue = new Queue(client, 'invoices', { keepCompletedCount: 13 });
  await queue.add({}, { id: 'late' });
  const worker = queue.work(() => {});
  await page.getByText('More jobs have completed.').waitFor();
  expect((await ids())[0]).toBe('invoice-10');
  await page.getByRole('button', { name: 'Reload' }).click();
  await expect.poll(async () => (await ids())[0], pollOptions).toBe('late');
  await worker.close();
  expect(dashboard.errors).toEqual([]);
  await dashboard.close();
});

test('pauses a queue in a namespace, and retries and removes its dead jobs', needsChromium, async () => {
  const queue = new Queue(client.namespace('tenant/7/'), 'größen');
  const jobs = Object.fromEntries(Array.from({ length: 13 }, (_, i) => [`job-${10 + i}`, { text: `grün ${i}` }]));
  await addDeadJobs(queue, jobs, new Error('out of stock'));
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const { page } = dashboard;
  const job = (id: string): Locator => page.getByRole('article', { name: id }).filter({ hasText: 'out of stock' });
  await dashboard.visit('Queues and schedules');
  await page.getByLabel('Namespace prefix').fill('tenant/7/');
  await page.getByRole('button', { name: 'Show' }).click();
  await page.getByRole('link', { name: 'größen' }).click();
  await confirm(job('job-20'), 'Remove');
  await job('job-20').waitFor({ state: 'detached' });
  await confirm(job('job-21'), 'Retry');
  await job('job-21').waitFor({ state: 'detached' });
  expect(await queue.get('job-20')).toBeUndefined();
  expect(await queue.get('job-21')).toMatchObject({ state: 'ready', attempts: 0, error: undefined });

  // A retry must not overwrite a live job that has the same ID.
  await client.kv.put('tenant/7/queue/größen/job/job-22', 'live');
  await confirm(job('job-22'), 'Retry');
  await page.getByRole('dialog').getByText('another job with this ID is in the queue').waitFor();
  await page.getByRole('button', { name: 'Cancel' }).click();

  const main = page.getByRole('main');
  await confirm(main, 'Pause');
  await confirm(main, 'Retry all');
  await page.getByText('Retried 10 jobs. Skipped 1 invalid or changed record.').waitFor();
  await client.kv.delete('tenant/7/queue/größen/job/job-22');
  expect([await queue.isPaused(), await queue.counts()]).toEqual([true, { ready: 11, delayed: 0, active: 0, dead: 1 }]);
  await confirm(main, 'Remove all');
  await confirm(main, 'Resume');

  const processed: unknown[] = [];
  const released = new Deferred<void>();
  const worker = queue.work(({ data }) => processed.push(data) && released.promise);
  await page.getByRole('button', { name: 'Active (1)' }).click();
  await page.getByRole('article', { name: 'job-21' }).getByText(`Running on ${hostname()}-${pid}-`).waitFor();
  released.resolve();
  await expect.poll(() => queue.counts(), pollOptions).toEqual({ ready: 0, delayed: 0, active: 0, dead: 0 });
  expect([processed.length, processed[0]]).toEqual([11, { text: 'grün 11' }]);
  await worker.close();
  expect(dashboard.errors).toEqual([]);
  await dashboard.close();
});

test('lists the latest failures first, also across pages that split a revision', needsChromium, async () => {
  const ids = (name: string, length: number): string[] => Array.from({ length }, (_, i) => `${name}-${10 + i}`);
  const batches = [ids('b', 2), ids('a', 21), ids('c', 2)];
  for (const batch of batches)
    await client.kv.txn({ success: batch.map((id) => op.put(`sorted/queue/q/dead/${id}`, 'invalid')) });
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const links = dashboard.page.getByRole('article', { name: /^Job / }).getByRole('link');
  const next = dashboard.page.getByRole('button', { name: 'Next' });
  await dashboard.go('queues?namespace=sorted/&queue=q');
  const expected = batches.reverse().flat();
  for (const start of [0, 10, 20]) {
    if (start > 0) await next.click();
    await expect.poll(() => links.allInnerTexts(), pollOptions).toEqual(expected.slice(start, start + 10));
  }
  expect(await next.isDisabled()).toBe(true);
  await dashboard.close();
});

test("follows a job's progress, and cancels active and waiting jobs", needsChromium, async () => {
  const queue = new Queue(client.namespace('controls/'), 'exports');
  for (const id of ['first', 'second']) await queue.add({}, { id });
  const started = new Deferred<ActiveJob<unknown>>();
  const worker = queue.work((job) => {
    started.resolve(job);
    return once(job.signal, 'abort');
  });
  const job = await started.promise;
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const { page } = dashboard;
  await dashboard.go('queues?namespace=controls/&queue=exports');
  await confirm(page.getByRole('article', { name: 'Job second' }).last(), 'Cancel job');
  await page.getByRole('button', { name: 'Ready (0)' }).waitFor();
  await page.getByRole('button', { name: 'Active (1)' }).click();
  const first = page.getByRole('article', { name: 'Job first' });
  await first.getByText(/Running on .+ since \d+:\d\d:\d\d/).waitFor();
  for (const progress of [{ rows: 40 }, markup]) {
    await job.updateProgress(progress);
    await first.getByText(`Progress: ${JSON.stringify(progress)}`).waitFor();
  }
  await confirm(first, 'Cancel job');
  await expect.poll(() => job.signal.reason, pollOptions).toBeInstanceOf(JobCanceledError);
  await worker.close();
  expect(await queue.counts()).toEqual({ ready: 0, delayed: 0, active: 0, dead: 0 });
  expect(dashboard.errors).toEqual([]);
  await dashboard.close();
});

test('runs a schedule now, and removes it once no process declares it', needsChromium, async () => {
  const space = client.namespace('cron/');
  const [started, released] = [new Deferred<Run>(), new Deferred<void>()];
  const options = { cron: '0 0 0 1 1 * 2999', attempts: 7 };
  const report = schedule(space, 'report', options, (run) => {
    started.resolve(run);
    return released.promise;
  });
  await expect.poll(() => space.text.get('queue/schedule:report/last-run'), pollOptions).toBeDefined();
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const { page } = dashboard;
  const main = page.getByRole('main');
  await dashboard.go('queues?namespace=cron/&queue=schedule:report');
  const beforeMs = Date.now();
  await confirm(main, 'Run now');
  expect((await started.promise).dueAt.getTime()).toBeGreaterThanOrEqual(beforeMs);
  const { value: job } = await new Queue(space, 'schedule:report').list('active').next();
  expect([job?.maxAttempts, await report.runNow()]).toEqual([7, false]);
  await confirm(main, 'Run now');
  await page.getByRole('dialog').getByText('another run has not finished').waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Cancel' }).click();
  released.resolve();
  await report.close();

  await main.getByText('no processes').waitFor();
  await confirm(main, 'Remove schedule');
  await page.getByText('There are no schedules in this namespace.').waitFor();
  expect((await client.kv.get('cron/', { prefix: true })).count).toBe(0);
  expect(dashboard.errors).toEqual([]);
  await dashboard.close();
});

test('pages through more queues than fit on one page', needsChromium, async () => {
  const names = Array.from({ length: 55 }, (_, i) => `q${10 + i}`);
  await Promise.all(names.map((name) => new Queue(client.namespace('many/'), name).pause()));
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const links = dashboard.page.getByRole('table', { name: 'Queues' }).getByRole('link');
  await dashboard.go('queues?namespace=many/');
  await expect.poll(() => links.allInnerTexts(), pollOptions).toEqual(names.slice(0, 50));
  expect(await dashboard.page.getByText('Completed').count()).toBe(0);
  await dashboard.page.getByRole('button', { name: 'Next' }).click();
  await expect.poll(() => links.allInnerTexts(), pollOptions).toEqual(names.slice(50));
  await dashboard.close();
});

test('shows every standby condition', needsChromium, async () => {
  const member = (name: string, record: object = {}): object => ({
    [`members/${name}`]: record,
    [`can-write/${name}`]: {},
  });
  const records = {
    settings: { actives: 2, drained: ['h3', 'h4'] },
    ...member('h1'),
    'active/0': { name: 'h1' },
    ...member('h2'),
    ...member('h3'),
    'active/1': { name: 'h3' },
    ...member('h4'),
    ...member('h5', { failing: 'exited with code 1' }),
    ...member('h6', { realm: 'west' }),
    'members/h7': {},
    'known/h8': { ended: true },
    'known/h9': {},
  };
  for (const [key, record] of Object.entries(records)) await client.json.put(`standby/web/${key}`, record);
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  await dashboard.visit('Standby groups');
  const tags = dashboard.page.getByRole('table', { name: 'Hosts of web' }).locator('.tag');
  await expect
    .poll(() => tags.allInnerTexts(), pollOptions)
    .toEqual([
      '✓ active',
      'standby',
      '! draining',
      '! drained',
      '✕ failing',
      'other realm',
      '✕ cannot write',
      'stopped',
      '✕ unavailable',
    ]);
  await dashboard.close();
});

test('names a killed member and explains the loss of quorum', needsChromium, async () => {
  const dashboard = await DashboardPage.open(browser, `http://${cluster.endpoints[0]}`);
  const { page } = dashboard;
  await page.getByText('The cluster is accepting reads and writes').waitFor();
  await cluster.members[2]!.kill('SIGKILL');
  await page.getByText('m3 is unreachable').waitFor();
  await visitAll(dashboard, async () => {});
  await dashboard.visit('Cluster');
  await cluster.members[1]!.kill('SIGKILL');
  await page.getByText('Writes are failing: the cluster has no leader').waitFor();
  await page.getByText('Unreachable: m2 and m3.').waitFor();
  // Keys can still be read.
  await dashboard.go('keys?key=shop/config/color');
  await page.getByRole('region', { name: 'Value' }).getByText('violet').waitFor();
  expect(dashboard.errors).toEqual([]);
  await dashboard.close();
});

test('shows only what the logged-in user may see, over TLS', needsChromium, async () => {
  const authority = new TestCa();
  const { cert, key } = authority.issue('server');
  const secured = await KvdCluster.create(3, ['--cert-file', cert, '--key-file', key]);
  const ports = await freePorts(3);
  secured.members.forEach((member, i) => {
    const urls = `http://${member.endpoint},https://127.0.0.1:${ports[i]}`;
    member.start({ flags: ['--listen-client-urls', urls, '--advertise-client-urls', urls] });
  });
  try {
    await secured.healthy();
    const filled = await fillForDashboard(secured.endpoints);
    await filled.close();
    await enableUsers(secured.endpoints[0]!, [{ name: 'alice', access: 'READ', prefix: 'shop/' }]);
    const dashboard = await DashboardPage.open(browser, `https://127.0.0.1:${ports[0]}`);
    const { page } = dashboard;
    await dashboard.logIn('alice', 'wrong');
    await page.getByRole('alert').getByText('the user name or the password is wrong').waitFor();
    expect(await dashboard.accessibilityViolations()).toEqual([]);
    await dashboard.logIn('alice', 'alice');
    await dashboard.visit('Keys');
    await page.getByText('alice cannot read all of these keys').waitFor();
    await page.getByRole('link', { name: 'shop/' }).click();
    await page.getByRole('link', { name: 'config/' }).waitFor();
    await dashboard.visit('Users and roles');
    await page.getByText('requires the root role').waitFor();
    await page.getByRole('button', { name: 'Log out' }).click();
    await dashboard.logIn('root', 'root');
    await page.getByText('Authentication is enabled').waitFor();
    await page.getByRole('cell', { name: 'alice' }).first().waitFor();
    expect(dashboard.errors).toEqual([]);
  } finally {
    await secured.close();
    authority.close();
  }
});
