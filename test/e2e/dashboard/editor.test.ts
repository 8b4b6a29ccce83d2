/** Tests in Chromium what the editor of a key stores, reports and focuses, and who is offered it. */

import type { Locator, Page } from 'playwright-core';
import { expect, test } from 'vitest';
import { DashboardFixture, needsChromium, pollOptions } from '../../support/dashboard/dashboard-fixture.ts';
import { enableUsers } from '../../support/security/users.ts';

const fixture = new DashboardFixture();
const editor = (page: Page): Locator => page.getByRole('textbox', { name: 'Value' });
const press = (scope: Page | Locator, name: string): Promise<void> =>
  scope.getByRole('button', { name, exact: true }).click();

async function paste(page: Page, text: string): Promise<void> {
  await page.evaluate(`navigator.clipboard.writeText(${JSON.stringify(text)})`);
  await editor(page).press('ControlOrMeta+v');
}

test('stores pasted CRLF, and edits such a value as text', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const { page } = await fixture.open(url, 'keys?prefix=mail', { permissions: ['clipboard-read', 'clipboard-write'] });
  await press(page, 'Add key…');
  await paste(page, 'To: a\r\nCc: b\r\n');
  await press(page, 'Add key');
  await page.getByText('Added mail.').waitFor();
  expect(await client.text.get('mail')).toBe('To: a\r\nCc: b\r\n');

  await page.getByRole('link', { name: 'mail', exact: true }).click();
  await press(page, 'Edit');
  expect(await editor(page).inputValue()).toBe('To: a\nCc: b\n');
  for (const key of ['ControlOrMeta+End', 'Enter', 'x']) await editor(page).press(key);
  await paste(page, '1\n2\r\n');
  await page.getByText('Line endings: CRLF and LF.').waitFor();
  await press(page, 'Save');
  await page.getByText('Saved at revision').waitFor();
  expect(await client.text.get('mail')).toBe('To: a\r\nCc: b\r\n\r\nx1\n2\r\n');
});

test('shows the value of a deleted key that was rewritten many times', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await Promise.all(Array.from({ length: 600 }, () => client.text.put('heartbeat', 'alive')));
  await client.kv.delete('heartbeat');
  const { page } = await fixture.open(url, 'keys?key=heartbeat');
  await press(page, 'History');
  await page.getByText('Rewritten 498 times with the same value').waitFor();
  await press(page, 'Restore…');
  await press(page, 'Restore');
  await expect.poll(() => client.text.get('heartbeat'), pollOptions).toBe('alive');
});

test("takes neither a rewrite nor the user's own unconfirmed save for a conflict", needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.text.put('own', 'old');
  const { page } = await fixture.open(url, 'keys?key=own');
  await press(page, 'Edit');
  await editor(page).fill('mine');
  const { revision } = (await client.kv.put('own', 'old')).header;
  await page.getByText(`still at revision ${revision.toLocaleString('en-US')}.`).waitFor();
  await page.route('**/v3/kv/txn', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await press(page, 'Save');
  await page.getByText('The key now has the value that you saved.').waitFor();
  expect(await page.getByRole('article', { name: 'Conflict' }).count()).toBe(0);

  await editor(page).fill('x'.repeat(2 ** 21));
  await press(page, 'Save');
  await page.getByText(/Rejected: .* An earlier attempt may have been applied/).waitFor();
  await editor(page).fill('again');
  await press(page, 'Save');
  await expect.poll(() => client.text.get('own'), pollOptions).toBe('again');
});

test('moves the focus with the work, and asks before it discards a draft', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await client.text.put('focus/key', 'old');
  const { page } = await fixture.open(url, 'keys?prefix=focus/');
  const focusIsOn = (selector: string): Promise<void> => page.locator(`.detail ${selector}:focus`).waitFor();
  const cancel = (answer: 'accept' | 'dismiss'): Promise<unknown> =>
    Promise.all([page.waitForEvent('dialog').then((question) => question[answer]()), press(page, 'Cancel')]);
  await page.getByRole('link', { name: 'key', exact: true }).press('Enter');
  await focusIsOn('h2');
  await press(page, 'Edit');
  await focusIsOn('textarea');
  await press(page, 'Cancel');
  await focusIsOn('h2');
  await press(page, 'Edit');
  await editor(page).fill('draft');
  await cancel('dismiss');
  expect(await editor(page).inputValue()).toBe('draft');
  await cancel('accept');
  await press(page, 'Edit');
  expect(await editor(page).inputValue()).toBe('old');
  await press(page, 'Save');
  await focusIsOn('h2');
});

test('offers a read-only user no write', needsChromium, async () => {
  const { client, cluster, url } = await fixture.start(1, ['--bcrypt-cost', '4']);
  for (const value of ['first', 'second']) await client.text.put('app/key', value);
  await enableUsers(cluster.endpoints[0]!, [
    { name: 'reader', access: 'READ', prefix: 'app/' },
    { name: 'writer', access: 'READWRITE', prefix: 'app/' },
  ]);
  const writesOf = async (user: string): Promise<Locator> => {
    const dashboard = await fixture.open(url, 'keys?prefix=app/&key=app/key');
    const { page } = dashboard;
    const roleRead = page.waitForResponse('**/v3/auth/role/get');
    await dashboard.logIn(user, user);
    await roleRead;
    await press(page, 'History');
    await page.getByText('added: second').waitFor();
    return page.getByRole('button', { name: /^(Add|Edit|Delete|Restore)/ });
  };
  const [reader, writer] = [await writesOf('reader'), await writesOf('writer')];
  await expect.poll(() => writer.count(), pollOptions).toBe(5);
  expect(await reader.count()).toBe(0);
});
