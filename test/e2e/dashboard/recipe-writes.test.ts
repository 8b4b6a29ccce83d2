/** Tests in Chromium that no action of the dashboard corrupts the data of a collection or a queue. */

import { scaled, testSeed } from '@quorate/base/testing';
import fc from 'fast-check';
import type { Locator, Page } from 'playwright-core';
import { Collection, each } from 'quorate/collection';
import { Queue } from 'quorate/queue';
import { expect, test } from 'vitest';
import type { DashboardPage } from '../../support/dashboard/dashboard-browser.ts';
import { DashboardFixture, needsChromium, pollOptions } from '../../support/dashboard/dashboard-fixture.ts';

interface User {
  readonly email: string;
  readonly team?: string;
  readonly level?: number;
  readonly tags?: readonly string[];
}

const fixture = new DashboardFixture();
const intact = { added: 0, removed: 0 };
const button = (scope: Page | Locator, name: string): Locator => scope.getByRole('button', { name, exact: true });
const detail = (page: Page): Locator => page.getByRole('region', { name: 'Selected key' });

/** Submits a form. Resolves with the text of its failure, which it then dismisses, or with undefined. */
async function submit(form: Locator, verb: string): Promise<string | undefined> {
  await button(form, verb).click();
  const isClosed = async (): Promise<boolean> => (await form.count()) === 0;
  const failure = form.getByRole('alert').locator('p');
  await expect.poll(async () => (await isClosed()) || (await failure.count()) > 0, pollOptions).toBe(true);
  if (await isClosed()) return undefined;
  const text = await failure.innerText();
  await button(form, 'Cancel').click();
  return text;
}

async function confirm(page: Page, scope: Page | Locator, verb: string): Promise<string | undefined> {
  await button(scope, `${verb}…`).click();
  return submit(page.getByRole('dialog'), verb);
}

/** The page's actions on the records under a prefix. Each resolves as {@link submit} does. */
class Records {
  readonly #dashboard: DashboardPage;
  readonly #page: Page;
  readonly #prefix: string;

  constructor(dashboard: DashboardPage, prefix: string) {
    this.#dashboard = dashboard;
    this.#page = dashboard.page;
    this.#prefix = prefix;
    this.#page.on('dialog', (question) => void question.accept());
  }

  async add(id: string, value: unknown): Promise<string | undefined> {
    await this.#open('');
    await button(this.#page, 'Add key…').click();
    const dialog = this.#page.getByRole('dialog');
    await dialog.getByLabel('Key').fill(this.#prefix + id);
    await dialog.getByLabel('Value').fill(JSON.stringify(value));
    return submit(dialog, 'Add key');
  }

  async edit(id: string, value: unknown): Promise<string | undefined> {
    await this.#open(`&key=${this.#prefix}${id}`);
    await button(this.#page, 'Edit').click();
    await this.#page.getByRole('textbox', { name: 'Value' }).fill(JSON.stringify(value));
    return submit(this.#page.locator('form.editor'), 'Save');
  }

  async delete(id: string): Promise<string | undefined> {
    await this.#open(`&key=${this.#prefix}${id}`);
    return confirm(this.#page, detail(this.#page), 'Delete key');
  }

  /** Deletes all records, through a prefix that lacks the last `omitted` characters of theirs. */
  async deleteAll(count: number, omitted = 0): Promise<string | undefined> {
    await this.#open('', this.#prefix.slice(0, this.#prefix.length - omitted));
    return confirm(this.#page, this.#page, `Delete ${count} ${count === 1 ? 'key' : 'keys'}`);
  }

  /** Restores the record's first version. */
  async restore(id: string): Promise<string | undefined> {
    await this.#open(`&key=${this.#prefix}${id}`);
    await button(this.#page, 'History').click();
    return confirm(this.#page, this.#page.locator('.history > li').last(), 'Restore');
  }

  /** Leaves the view first, so that nothing of the previous action is still shown. */
  async #open(query: string, prefix = this.#prefix): Promise<void> {
    await this.#dashboard.go('watch');
    await this.#page.getByRole('heading', { name: 'Watch', level: 1 }).waitFor();
    await this.#dashboard.go(`keys?prefix=${prefix}${query}`);
  }
}

test("edits, adds, deletes and restores a collection's records as a writer would", needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const users = new Collection<User>(client, 'users', { unique: ['email'] });
  await users.put('ann', { email: 'ann@exmaple.com' }, { ttl: 3_600 });
  await users.put('bob', { email: 'bob@example.com' });
  const dashboard = await fixture.open(url);
  const records = new Records(dashboard, 'collection/users/records/');
  const ownerOf = async (email: string): Promise<string[]> => [...(await users.map({ email })).keys()];

  expect(await records.edit('ann', { email: 'ann@example.com' })).toBeUndefined();
  expect([await ownerOf('ann@example.com'), await ownerOf('ann@exmaple.com')]).toEqual([['ann'], []]);
  expect((await client.kv.get('collection/users/records/ann')).kvs[0]?.lease).not.toBe(0n);
  expect(await records.edit('bob', { email: 'ann@example.com' })).toBe(
    'Not saved: records "ann" and "bob" of collection "users" cannot have the same email; change or delete one of them.',
  );
  expect(await records.add('cy', 'text')).toMatch(/^Failed: cannot index record "cy" .* not a JSON object/);
  expect(await records.delete('bob')).toBeUndefined();
  expect(await records.add('cy', { email: 'bob@example.com' })).toBeUndefined();
  expect(await records.restore('bob')).toMatch(/^Failed: records "cy" and "bob"/);
  expect(await records.delete('cy')).toBeUndefined();
  expect(await records.restore('bob')).toBeUndefined();
  expect(await dashboard.page.locator(':focus').allInnerTexts()).toEqual(['collection/users/records/bob']);
  expect(await ownerOf('bob@example.com')).toEqual(['bob']);
  expect(await users.reindex()).toEqual(intact);
  expect(await records.deleteAll(2)).toBeUndefined();
  expect(await users.reindex()).toEqual(intact);
  expect(dashboard.errors).toEqual([]);
});

test('rejects a duplicate that another client writes during the save', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const users = new Collection<User>(client, 'raced', { unique: ['email'] });
  await users.put('ann', { email: 'a' });
  const dashboard = await fixture.open(url);
  await dashboard.page.route('**/v3/kv/txn', async (route) => {
    if (route.request().postData()!.includes('request_put')) await users.put('bob', { email: 'b' });
    await route.continue();
  });
  const records = new Records(dashboard, 'collection/raced/records/');
  expect(await records.edit('ann', { email: 'b' })).toMatch(/^Not saved: records "bob" and "ann"/);
  expect(await users.reindex()).toEqual(intact);
});

test('maintains namespaced indexes through random actions', { ...needsChromium, timeout: 900_000 }, async () => {
  const { client, url } = await fixture.shared();
  const users = new Collection<User>(client.namespace('tenant/7/'), 'random', {
    unique: ['email'],
    indexes: [['team', 'level'], each('tags')],
  });
  await users.ready();
  const records = new Records(await fixture.open(url), 'tenant/7/collection/random/records/');
  const [emails, teams, tags] = [
    ['a@', 'b@', 'ü@', 'd@'],
    ['red', 'blue'],
    ['x', 'y', 'z'],
  ];
  const steps = fc.record({
    id: fc.constantFrom('1', '2', '3/4', '5'),
    action: fc.constantFrom('write', 'write', 'write', 'delete', 'restore', 'restore', 'deleteAll'),
    omitted: fc.nat('ecords/'.length),
    user: fc.record({
      email: fc.constantFrom(...emails),
      team: fc.constantFrom(...teams),
      level: fc.constantFrom(1, 2),
      tags: fc.array(fc.constantFrom(...tags), { maxLength: 3 }),
    }),
  });
  const model = new Map<string, User>();
  const firstVersions = new Map<string, User>();
  const outcomes = new Set<string>();
  const actions = ['add', 'edit', 'delete', 'restore', 'deleteAll', 'duplicate'];
  let stepCount = 0;
  // Whatever the seed, the run continues until it has had every outcome.
  for (const { id, action: wanted, user, omitted } of fc.sample(steps, {
    seed: testSeed(17),
    numRuns: scaled(16) + 300,
  })) {
    if (stepCount++ >= scaled(16) && outcomes.size === actions.length) break;
    expect(await users.reindex()).toEqual(intact);
    if (wanted === 'deleteAll' && model.size > 0) {
      expect(await records.deleteAll(model.size, omitted)).toBeUndefined();
      model.clear();
      outcomes.add(wanted);
      continue;
    }
    const first = firstVersions.get(id);
    const canRestore = first !== undefined && JSON.stringify(first) !== JSON.stringify(model.get(id));
    const isPossible = wanted === 'delete' ? model.has(id) : wanted === 'restore' && canRestore;
    const action = isPossible ? (wanted as 'delete' | 'restore') : model.has(id) ? 'edit' : 'add';
    const next = action === 'delete' ? undefined : action === 'restore' ? first : user;
    const owner = [...model].find(([other, { email }]) => other !== id && email === next?.email)?.[0];
    const failure = await records[action](id, next);
    expect(failure).toEqual(owner && expect.stringContaining(`records "${owner}" and "${id}"`));
    outcomes.add(owner === undefined ? action : 'duplicate');
    if (owner !== undefined) continue;
    if (next === undefined) model.delete(id);
    else model.set(id, next);
    firstVersions.set(id, first ?? user);
  }
  expect(outcomes).toEqual(new Set(actions));

  const where = (matches: (user: User) => boolean): Map<string, User> =>
    new Map([...model].filter(([, user]) => matches(user)).map(([id, user]) => [id, { ...user }]));
  for (const email of emails) expect(await users.map({ email })).toEqual(where((user) => user.email === email));
  for (const tag of tags) expect(await users.map({ tags: tag })).toEqual(where((user) => user.tags!.includes(tag)));
  for (const team of teams)
    for (const level of [1, 2])
      expect(await users.map({ team, level })).toEqual(where((user) => user.team === team && user.level === level));
  expect(await users.reindex()).toEqual(intact);
});

test("leads from a collection's internal keys to its page, and adds none", needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await new Collection<User>(client, 'inner', { unique: ['email'] }).put('ann', { email: 'a' });
  const dashboard = await fixture.open(url, 'keys?prefix=collection/inner/index/&key=collection/inner/schema');
  const { page } = dashboard;
  const links = page.getByRole('link', { name: 'Open the collection' });
  await links.nth(1).waitFor();
  expect(await links.first().getAttribute('href')).toBe('#/collections?collection=inner');
  expect(await page.getByRole('button', { name: /^(Edit|Delete)/ }).count()).toBe(0);
  expect(await dashboard.accessibilityViolations()).toEqual([]);
  expect(await new Records(dashboard, 'collection/inner/index/').add('x', 1)).toMatch(/^Failed: a collection manages/);
});

test("tells a queue from an application's keys with similar names", needsChromium, async () => {
  const { client, url } = await fixture.shared();
  await new Queue<string>(client.namespace('staging'), 'mail').add('real');
  await client.kv.put('queue/builds/job/1', '{"commit":"abc"}');
  const dashboard = await fixture.open(url, 'keys?prefix=stagingqueue/mail/job/');
  await dashboard.page.getByText('This prefix cannot be deleted, because a queue manages').waitFor();
  expect(await new Records(dashboard, 'queue/builds/job/').edit('1', { commit: 'def' })).toBeUndefined();
});

test('frees the space of jobs and records in a full store, and leaves no phantom', needsChromium, async () => {
  const flags = ['--quota-backend-bytes', String(8 * 2 ** 20), '--auto-compaction-on-nospace=false'];
  const { client, url } = await fixture.start(1, flags);
  const queue = new Queue<string>(client, 'emails');
  await Promise.all(Array.from({ length: 250 }, () => queue.add('x'.repeat(10_000))));
  await queue.add('later', { delayMs: 3_600_000 });
  const users = new Collection<User>(client, 'users', { unique: ['email'] });
  await users.put('ann', { email: 'a' });
  const fill = async (): Promise<void> => {
    for (let i = 0; i < 100; i++) await client.kv.put('filler', Buffer.alloc(500_000), {}, { timeoutMs: 5_000 });
  };
  await expect(fill()).rejects.toMatchObject({ code: 'noSpace' });

  const dashboard = await fixture.open(url, 'keys?prefix=queue/emails/job/');
  const { page } = dashboard;
  await page.getByText('251 keys', { exact: true }).waitFor();
  await page.getByRole('link', { name: 'Open the queue' }).waitFor();
  expect(await page.getByRole('button', { name: /^Delete/ }).count()).toBe(0);
  await page.getByRole('link', { name: 'Open the queue' }).click();
  for (const [state, removed] of Object.entries({ Ready: '250 jobs', Delayed: '1 job' })) {
    await page.getByRole('button', { name: state }).click();
    expect(await confirm(page, page, 'Remove all')).toBeUndefined();
    await page.getByText(`Removed ${removed}.`).waitFor();
  }
  expect(await new Records(dashboard, 'collection/users/records/').delete('ann')).toBeUndefined();
  const { kvs } = await client.kv.get('', { prefix: true, keysOnly: true });
  expect(kvs.map(({ key }) => `${key}`)).toEqual(['collection/users/schema', 'filler']);
});

test('removes the history of completed jobs with all its keys', needsChromium, async () => {
  const { client, url } = await fixture.shared();
  const queue = new Queue<string>(client, 'history', { keepCompletedCount: 10 });
  await queue.add('done');
  const worker = queue.work(() => {});
  const countOf = async (prefix: string): Promise<number> => (await client.kv.get(prefix, { prefix: true })).count;
  await expect.poll(() => countOf('queue/history/completed/'), pollOptions).toBe(1);
  await worker.close();
  const { page } = await fixture.open(url, 'queues?queue=history');
  await page.getByRole('button', { name: 'Completed' }).click();
  expect(await confirm(page, page, 'Remove all')).toBeUndefined();
  expect(await countOf('queue/history/')).toBe(0);
});
