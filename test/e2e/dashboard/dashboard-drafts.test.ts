/** Tests in Chromium that the dashboard keeps what its user has typed or opened, and only for that user. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { Deferred } from '@quorate/base';
import type { Locator, Page, Route } from 'playwright-core';
import { Client } from 'quorate/client';
import { Queue } from 'quorate/queue';
import { expect, onTestFinished, test } from 'vitest';
import type { DashboardPage } from '../../support/dashboard/dashboard-browser.ts';
import {
  DashboardFixture,
  needsChromium,
  pollOptions,
  type Served,
} from '../../support/dashboard/dashboard-fixture.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { enableUsers } from '../../support/security/users.ts';

const fixture = new DashboardFixture();
const editor = (page: Page): Locator => page.getByRole('textbox', { name: 'Value' });
const press = (scope: Page | Locator, name: string): Promise<void> =>
  scope.getByRole('button', { name, exact: true }).click();

async function edit(page: Page, text: string): Promise<void> {
  await press(page, 'Edit');
  await editor(page).fill(text);
}

test('keeps an edit through navigation, and asks before a reload', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.text.put('wander', 'old');
  const dashboard = await fixture.open(url, 'keys?key=wander');
  const { page } = dashboard;
  await edit(page, 'draft');
  await press(page, 'History');
  await page.getByRole('button', { name: 'Edit' }).click();
  expect(await editor(page).inputValue()).toBe('draft');

  await dashboard.visit('Leases');
  await dashboard.go('keys?prefix=elsewhere');
  await page.getByText('You have an unsaved edit of').getByRole('link', { name: 'wander' }).click();
  const asked = page.waitForEvent('dialog');
  await page.evaluate('void setTimeout(() => location.reload())');
  expect((await asked).type()).toBe('beforeunload');
  await (await asked).dismiss();
  await press(page, 'Save');
  await page.getByText('Saved at revision').waitFor();
  expect(await client.text.get('wander')).toBe('draft');
  // Nothing is unsaved any more.
  page.on('dialog', () => expect.unreachable('the page asked before a reload'));
  await page.reload();
  expect(dashboard.errors).toEqual([]);
});

test('shows an edit while the member does not respond', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.text.put('offline', 'old');
  const dashboard = await fixture.open(url, 'keys?key=offline');
  const { page } = dashboard;
  await edit(page, 'draft');
  await dashboard.visit('Watch');
  await page.route('**/v3/**', (route) => route.abort());
  await dashboard.visit('Keys');
  await page.getByRole('region', { name: 'Selected key' }).getByText('Loading failed').waitFor();
  expect(await editor(page).inputValue()).toBe('draft');
  expect(await page.getByRole('article', { name: 'Conflict' }).count()).toBe(0);
});

test("asks before Escape discards a dialog's input", needsChromium, async () => {
  const { url } = await fixture.shared();
  const { page } = await fixture.open(url, 'keys');
  const closed = (): Promise<void> => page.locator('dialog').waitFor({ state: 'detached' });
  const pressEscape = (answer: 'accept' | 'dismiss'): Promise<unknown> =>
    Promise.all([page.waitForEvent('dialog').then((question) => question[answer]()), page.keyboard.press('Escape')]);
  // Playwright would dismiss a question, which would keep the dialog open.
  await press(page, 'Add key…');
  await page.keyboard.press('Escape');
  await closed();
  await press(page, 'Add key…');
  await editor(page).fill('typed');
  for (const _ of [1, 2]) {
    await pressEscape('dismiss');
    expect(await editor(page).inputValue()).toBe('typed');
  }
  await pressEscape('accept');
  await closed();
});

test('keeps an edit whose key is modified and then deleted', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.text.put('contested', 'old');
  const dashboard = await fixture.open(url, 'keys?key=contested');
  const { page } = dashboard;
  const conflict = page.getByRole('article', { name: 'Conflict' });
  await edit(page, 'mine');
  await client.text.put('contested', 'theirs');
  await press(page, 'Save');
  await conflict.getByText('added: theirs').waitFor();
  expect(await dashboard.accessibilityViolations()).toEqual([]);
  await press(conflict, 'Keep my text');
  await client.kv.delete('contested');
  await press(page, 'Save');
  await page.getByText('Rejected: the key was deleted by another client').waitFor();
  await conflict.getByText('The key was deleted during your edit').waitFor();
  await press(conflict, 'Keep my text');
  await press(page, 'Save');
  await page.getByText('Saved at revision').waitFor();
  expect(await client.text.get('contested')).toBe('mine');
});

test('keeps a dialog open when its job leaves the list', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const queue = new Queue(client, 'leaving');
  for (const id of ['first', 'second']) await queue.add({}, { id });
  const dashboard = await fixture.open(url, 'queues?queue=leaving', { hasClock: true });
  const { page } = dashboard;
  const job = page.getByRole('article', { name: 'Job first' }).filter({ hasText: 'Cancel job…' });
  await press(job, 'Cancel job…');
  await queue.cancel('first');
  await dashboard.skipToNextPoll();
  await job.waitFor({ state: 'detached' });
  expect(await page.getByRole('dialog').count()).toBe(1);
});

test('keeps a dialog and its input while the store fills', needsChromium, async () => {
  const quotaBytes = 8 * 2 ** 20;
  const { client, url } = await fixture.start(1, ['--quota-backend-bytes', String(quotaBytes)]);
  const dashboard = await fixture.open(url, 'cluster', { hasClock: true });
  const { page } = dashboard;
  let count = 0;
  const fillTo = async (share: number): Promise<void> => {
    const usedBytes = async (): Promise<number> => {
      const response = await fetch(`${url}/v3/maintenance/status`, { method: 'POST', body: '{}' });
      return Number(((await response.json()) as { dbSizeInUse: string }).dbSizeInUse);
    };
    while ((await usedBytes()) < share * quotaBytes) await client.kv.put(`fill/${count++}`, Buffer.alloc(100_000));
    await dashboard.skipToNextPoll();
  };
  await fillTo(0.85);
  const title = page.locator('.finding h2', { hasText: '% full' });
  await page.getByRole('button', { name: 'Compact…' }).first().click();
  await page.getByLabel('Up to revision').fill('7');
  const before = await title.innerText();
  await fillTo(0.9);
  await expect.poll(() => page.locator('.findings').innerText(), pollOptions).not.toContain(before);
  expect(await page.getByLabel('Up to revision').inputValue()).toBe('7');
});

let secured: Promise<Served> | undefined;

/** Returns a member with authentication, and a client that is logged in as root. */
async function withUsers(): Promise<{ readonly url: string; readonly root: Client }> {
  secured ??= fixture.start(1, ['--bcrypt-cost', '4']).then(async (served) => {
    const users = ['alice', 'bob'].map((name) => ({ name, access: 'READWRITE' as const, prefix: `${name}/` }));
    await enableUsers(served.cluster.endpoints[0]!, users);
    return served;
  });
  const { url, cluster } = await secured;
  const root = new Client({ endpoints: cluster.endpoints, username: 'root', password: 'root' });
  onTestFinished(() => root.close());
  return { url, root };
}

async function openAs(user: string, url: string, route: string): Promise<DashboardPage> {
  const dashboard = await fixture.open(url, route, { hasClock: true });
  await dashboard.logIn(user, user);
  await dashboard.page.getByRole('button', { name: 'Log out' }).waitFor();
  return dashboard;
}

test('keeps an edit and a dialog through the end of a login, and says what failed', needsChromium, async () => {
  const { url, root } = await withUsers();
  await root.text.put('alice/plan', 'old');
  const dashboard = await openAs('alice', url, 'keys?prefix=alice/&key=alice/plan');
  const { page } = dashboard;
  await edit(page, 'draft');
  // Setting a password invalidates the user's tokens.
  await page.route(
    '**/v3/kv/txn',
    (route) => root.auth.userChangePassword('alice', 'alice').then(() => route.continue()),
    {
      times: 1,
    },
  );
  await press(page, 'Save');
  await page.getByRole('alert').getByText('Edit value. Rejected: you are no longer logged in.').waitFor();
  await page.getByText('Your login has expired').waitFor();
  expect(await page.locator('body').innerText()).not.toContain('alice/plan');
  await dashboard.logIn('alice', 'alice');
  expect(await editor(page).inputValue()).toBe('draft');
  await press(page, 'Save');
  await page.getByText('Saved at revision').waitFor();

  await press(page, 'Add key…');
  await page.getByRole('dialog').getByLabel('Key').fill('alice/new');
  await root.auth.userChangePassword('alice', 'alice');
  await dashboard.skipToNextPoll();
  await dashboard.logIn('alice', 'alice');
  await press(page.getByRole('dialog'), 'Add key');
  await page.getByText('Added alice/new.').waitFor();
  expect(await root.text.get('alice/plan')).toBe('draft');
  expect(dashboard.errors).toEqual([]);
});

test("shows the next user nothing of the previous one's work", needsChromium, async () => {
  const { url, root } = await withUsers();
  await root.text.put('alice/secret', 'old');
  const dashboard = await openAs('alice', url, 'keys?prefix=alice/&key=alice/secret');
  const { page } = dashboard;
  await dashboard.go('keys?key=alice/secret');
  await edit(page, 'draft');
  await root.auth.userChangePassword('alice', 'alice');
  await dashboard.skipToNextPoll();
  await dashboard.logIn('bob', 'bob');
  await page.getByText('bob cannot read all of these keys').waitFor();
  expect(page.url() + (await page.content())).not.toContain('secret');
  await page.evaluate(`new Promise((resolve) => {
    addEventListener('hashchange', () => setTimeout(resolve));
    history.back();
  })`);
  expect(await page.evaluate('location.href + document.body.innerHTML')).not.toContain('secret');

  await dashboard.visit('Watch');
  await press(page, 'Watch');
  await page.getByText('The watch stopped: your roles do not allow reading all keys with this prefix.').waitFor();
});

test("does not tell the next user the outcome of the previous one's action", needsChromium, async () => {
  const { url } = await withUsers();
  const dashboard = await openAs('alice', url, 'keys?prefix=alice/');
  const { page } = dashboard;
  const held = new Deferred<Route>();
  await page.route('**/v3/kv/txn', (route) => held.resolve(route), { times: 1 });
  await press(page, 'Add key…');
  await page.getByRole('dialog').getByLabel('Key').fill('alice/layoffs');
  await press(page, 'Add key');
  await press(page, 'Close');
  await press(page, 'Log out');
  await dashboard.logIn('bob', 'bob');
  await page.getByText('bob cannot read all of these keys').waitFor();
  const [response] = await Promise.all([page.waitForResponse('**/v3/kv/txn'), (await held.promise).continue()]);
  expect([await response.finished(), response.ok()]).toEqual([null, true]);
  await dashboard.visit('Watch');
  expect(await page.content()).not.toContain('layoffs');
});

test('drops the work of a cached page whose user has logged out in a later page', needsChromium, async () => {
  const { url, root } = await withUsers();
  await root.text.put('alice/cached', 'old');
  const dashboard = await openAs('alice', url, 'keys?key=alice/cached');
  const { page } = dashboard;
  await edit(page, 'draft');
  // Playwright disables the back/forward cache.
  await page.evaluate(`dispatchEvent(new Event('pagehide'));
    sessionStorage.clear();
    dispatchEvent(new Event('pageshow'));`);
  await dashboard.logIn('bob', 'bob');
  await page.getByText('bob cannot read all of these keys').waitFor();
  expect(page.url() + (await page.content())).not.toContain('alice/cached');
});

test('ends the login of a duplicated tab at a logout', needsChromium, async () => {
  const { url, root } = await withUsers();
  await root.text.put('alice/twice', 'old');
  const { page } = await openAs('alice', url, 'keys?key=alice/twice');
  // A tab that the page opens starts with a copy of its session storage, like a duplicate.
  const duplicate = async (): Promise<Page> =>
    (await Promise.all([page.waitForEvent('popup'), page.evaluate('void open(location.href)')]))[0];
  const [editing, away] = [await duplicate(), await duplicate()];
  await edit(editing, 'draft');
  await away.goto(`${url}/version`);
  await press(page, 'Log out');
  await away.goBack();
  for (const tab of [editing, away, page]) {
    await tab.getByRole('button', { name: 'Log in' }).waitFor();
    expect(tab.url() + (await tab.content())).not.toContain('twice');
    expect(await tab.evaluate('sessionStorage.length')).toBe(0);
  }
});

test('explains rejections in plain words, and does not deny a resent change', needsChromium, async () => {
  const { url, root } = await withUsers();
  const { page } = await openAs('root', url, 'users');
  const dialog = page.getByRole('dialog');
  await press(page.getByRole('row', { name: /^root root/ }), 'Delete user…');
  await press(dialog, 'Delete user');
  await dialog.getByText('Rejected: the root user and its root role must stay').waitFor();
  await press(dialog, 'Cancel');

  await press(page, 'Add user…');
  await dialog.getByLabel('Name').fill('carol');
  await dialog.getByLabel('Password').fill('é'.repeat(40));
  await press(dialog, 'Add user');
  await dialog.getByText('Failed: a password can have at most 72 bytes, but this one has 80.').waitFor();
  await dialog.getByLabel('Password').fill('é'.repeat(36));
  await page.route('**/v3/auth/user/add', (route) => route.fetch().then(() => route.continue()));
  await press(dialog, 'Add user');
  await dialog.getByText(/^Rejected: a user with this name already exists\. .* may have been applied/).waitFor();
  await root.auth.userDelete('carol');
});

test('logs in, watches and edits behind a TLS proxy', needsChromium, async () => {
  const { url, root } = await withUsers();
  const authority = new TestCa();
  const { cert, key } = authority.issue('proxy');
  // Like nginx by default, it replaces the Host header and passes no WebSockets.
  const proxy = createServer({ cert: readFileSync(cert), key: readFileSync(key) }, (incoming, response) => {
    const { host: _, ...headers } = incoming.headers;
    const forwarded = request(url + incoming.url, { method: incoming.method, headers }, (upstream) =>
      upstream.pipe(response.writeHead(upstream.statusCode!, upstream.headers)),
    );
    incoming.pipe(forwarded).on('error', () => response.destroy());
    response.on('close', () => forwarded.destroy());
  });
  onTestFinished(() => {
    proxy.close().closeAllConnections();
    authority.close();
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  await root.text.put('proxied', 'old');
  const dashboard = await openAs('root', `https://127.0.0.1:${(proxy.address() as AddressInfo).port}`, 'watch');
  const { page } = dashboard;
  await press(page, 'Watch');
  await page.getByText('No events yet.').waitFor();
  await dashboard.go('keys?key=proxied');
  await edit(page, 'through TLS');
  await press(page, 'Save');
  await page.getByText('Saved at revision').waitFor();
  await press(page, 'History');
  await page.getByText('removed: old').waitFor();
  await dashboard.visit('Watch');
  await page.getByRole('cell', { name: 'through TLS' }).waitFor();
  expect(dashboard.errors).toEqual([]);
});
