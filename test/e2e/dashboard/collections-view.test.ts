/** Tests that the Collections view lists and finds what the library does. */
import type { Page } from 'playwright-core';
import { Collection, each, missing } from 'quorate/collection';
import { expect, test } from 'vitest';
import { find, nextPage, recordsOf, type Search, shownIds } from '../../support/dashboard/collection-page.ts';
import { markup } from '../../support/dashboard/dashboard-data.ts';
import { DashboardFixture, needsChromium, pollOptions } from '../../support/dashboard/dashboard-fixture.ts';
import { enableUsers } from '../../support/security/users.ts';

interface User {
  readonly email: string;
  readonly city?: string;
  readonly code?: string | number | boolean | null;
  readonly tags?: readonly string[];
}

const fixture = new DashboardFixture();

/** Returns the ids on all pages of a search. */
async function findAll(page: Page, search: Search): Promise<string[]> {
  const ids = await find(page, search);
  const next = recordsOf(page).getByRole('button', { name: 'Next', disabled: false });
  while (await next.isVisible()) ids.push(...(await nextPage(page)));
  return ids;
}

test('finds a record by an indexed field, and opens it in the editor', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const accounts = new Collection<User>(client, 'accounts', { unique: ['email'] });
  await accounts.put('ada', { email: 'ada@example.com' });
  await accounts.put('bob', { email: 'bob@example.com' });
  const dashboard = await fixture.open(url);
  const { page } = dashboard;
  await dashboard.visit('Collections');
  await page.getByRole('link', { name: 'accounts' }).click();
  expect(await find(page, { by: 'email (unique)', values: { email: 'bob@example.com' } })).toEqual(['bob']);
  expect(await page.locator(':focus').allInnerTexts()).toEqual(['Find']);

  await recordsOf(page).getByRole('link').click();
  const detail = page.getByRole('region', { name: 'Selected key' });
  await detail.getByRole('button', { name: 'Edit' }).click();
  expect(await dashboard.accessibilityViolations()).toEqual([]);
  await detail.getByRole('textbox').fill('{"email":"bob@example.com","city":"Oslo"}');
  await detail.getByRole('button', { name: 'Save' }).click();
  await recordsOf(page).getByText('Oslo').waitFor();
  expect(await accounts.get('bob')).toEqual({ email: 'bob@example.com', city: 'Oslo' });
  expect(dashboard.errors).toEqual([]);
});

test('finds the same records as the library, for every kind of index and value', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const users = new Collection<User>(client, 'users', { indexes: ['code', ['city', 'code'], each('tags')] });
  const date = '2030-01-31T12:00:00.000Z';
  const codes = [5, '5', '55', -1.5, true, 'true', null, 'null', '', '[1]', date, 'a b', 'é😀'];
  for (let i = 0; i < 65; i++) {
    const [city, code] = [i % 5 === 0 ? markup : 'São Paulo', codes[i % codes.length]!];
    await users.put(`ü${i}`, { email: `${i}`, city, code, tags: i % 2 === 0 ? ['even', 'all'] : ['all'] });
  }
  await users.put('bare', { email: 'bare' });
  // Its entries are now stale.
  await client.kv.delete('collection/users/records/ü13');
  const dashboard = await fixture.open(url, 'collections?collection=users');
  const city = 'São Paulo';
  const byCode = (code: string): Search => ({ by: 'code', values: { code } });
  const cases: [Search, Promise<Map<string, User>>][] = [
    [byCode('5'), users.map({ code: 5 })],
    [byCode('"5"'), users.map({ code: '5' })],
    [byCode('-1.5'), users.map({ code: -1.5 })],
    [byCode('true'), users.map({ code: true })],
    [byCode('"true"'), users.map({ code: 'true' })],
    [byCode('null'), users.map({ code: missing })],
    [byCode('""'), users.map({ code: '' })],
    ...['[1]', date, 'a b', 'é😀'].map((code): (typeof cases)[0] => [byCode(code), users.map({ code })]),
    [{ ...byCode('5'), lastValue: 'starts with' }, users.map({}, { by: 'code', startsWith: '5' })],
    [{ ...byCode('5'), lastValue: 'is less than' }, users.map({}, { by: 'code', end: 5 })],
    [{ by: 'city, code', values: { city } }, users.map({ city }, { by: 'code' })],
    [{ by: 'city, code', values: { city: markup, code: '"5"' } }, users.map({ city: markup, code: '5' })],
    [
      { by: 'city, code', values: { city, code: '2030-01' }, lastValue: 'is at least' },
      users.map({ city }, { by: 'code', start: '2030-01' }),
    ],
    [{ by: 'each of tags', values: { tags: 'even' } }, users.map({ tags: 'even' })],
    [{ by: 'ID', values: { 'ID starts with': 'ü1' } }, users.map({}, { startsWith: 'ü1' })],
    [{ by: 'ID' }, users.map()],
  ];
  for (const [search, expected] of cases) {
    const ids = [...(await expected).keys()];
    expect(ids.length).toBeGreaterThan(0);
    expect(await findAll(dashboard.page, search), JSON.stringify(search)).toEqual(ids);
  }
  expect(await recordsOf(dashboard.page).getByRole('status').innerText()).toBe(`${await users.count()} matches`);
  expect(dashboard.errors).toEqual([]);
});

test('lists the collections of a namespace with their counts, indexes and builds', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const tenant = client.namespace('tenant/é/');
  const twins = [1, 2].map((i) => [`t${i}`, { email: 'same', city: 'Oslo' }] as const);
  await new Collection<User>(tenant, 'plain').putAll(twins);
  await new Collection<User>(tenant, 'twins', { indexes: ['city', 'code'] }).putAll(twins);
  await new Collection<User>(tenant, 'twins').dropIndex('code');
  await expect(new Collection<User>(tenant, 'twins', { unique: ['email'] }).ready()).rejects.toThrow('same email');
  // This is what a builder leaves if it crashes.
  const building = { id: 'b1', fields: ['city'], isUnique: false, state: 'building' };
  await tenant.json.put('collection/halted/schema', { version: 1, indexes: [building] });
  await tenant.json.put('collection/halted/index/b1/checkpoint', { indexed: 1_000, total: 4_000 });
  await tenant.json.put('collection/newer/schema', { version: 99, indexes: [] });

  const { page } = await fixture.open(url, 'collections');
  await page.getByRole('textbox', { name: 'Namespace prefix' }).fill('tenant/é/');
  await page.getByRole('button', { name: 'Show' }).click();
  await page.getByRole('link', { name: 'twins' }).waitFor();
  expect(await page.getByRole('table', { name: 'Collections' }).getByRole('cell').allInnerTexts()).toEqual(
    [
      ['halted', '0', 'city ! building, 1,000 of 4,000'],
      ['newer', '0', expect.stringContaining('if a later release of quorate wrote it, upgrade')],
      ['plain', '2', 'No indexes'],
      ['twins', '2', 'city ✓ ready\nemail (unique) build failed: records "t1" and "t2" have the same value'],
    ].flat(),
  );

  await page.getByRole('link', { name: 'twins' }).click();
  expect(await find(page, { by: 'city', values: { city: 'Oslo' } })).toEqual(['t1', 't2']);
  expect(await page.getByRole('option', { disabled: true }).allTextContents()).toEqual(['email (unique)']);
  await new Collection<User>(tenant, 'twins').dropIndex('city');
  await recordsOf(page).getByRole('alert').getByText('it has been dropped').waitFor();
});

test('adds a record with its entries, and rejects one that is not a JSON object', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const notes = new Collection<User>(client.namespace('app/'), 'notes', { unique: ['email'] });
  await notes.ready();
  const { page } = await fixture.open(url, 'collections?namespace=app/&collection=notes');
  await page.getByRole('button', { name: 'Add record…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByRole('textbox', { name: 'ID' }).fill('né');
  await dialog.getByRole('textbox', { name: 'Record' }).fill('[]');
  await dialog.getByRole('button', { name: 'Add record' }).click();
  await dialog.getByText('a record must be a JSON object').waitFor();
  await dialog.getByRole('textbox', { name: 'Record' }).fill('{"email":"new"}');
  await dialog.getByRole('button', { name: 'Add record' }).click();
  await page.getByRole('heading', { name: 'app/collection/notes/records/né' }).waitFor();
  await expect.poll(() => shownIds(page), pollOptions).toEqual(['né']);
  expect(await notes.map({ email: 'new' })).toEqual(new Map([['né', { email: 'new' }]]));
});

test('serves a user who may read only one collection', needsChromium, async () => {
  const { client, cluster, url } = await fixture.start(1);
  const users = new Collection<User>(client, 'users', { unique: ['email'] });
  await users.putAll(['ada', 'bob'].map((id) => [id, { email: `${id}@example.com` }]));
  await enableUsers(cluster.endpoints[0]!, [{ name: 'support', access: 'READ', prefix: 'collection/users/' }]);
  const dashboard = await fixture.open(url);
  const { page } = dashboard;
  await dashboard.logIn('support', 'support');
  await dashboard.visit('Collections');
  await page.getByRole('link', { name: 'collection/users/' }).click();
  expect(await shownIds(page)).toEqual(['ada', 'bob']);
  expect(await find(page, { by: 'email (unique)', values: { email: 'nobody' } })).toEqual([]);
  expect(await find(page, { by: 'email (unique)', values: { email: 'ada@example.com' } })).toEqual(['ada']);
  await recordsOf(page).getByRole('link').click();
  await page.getByRole('region', { name: 'Selected key' }).getByText('ada@example.com').waitFor();
  expect(await page.getByText('Loading failed').count()).toBe(0);
});
