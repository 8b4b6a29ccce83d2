/** kvctl on records whose unique values have moved to other records, and with too narrow a permission. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from '@quorate/quorate';
import { Collection } from '@quorate/recipes/collection';
import { describe, expect, onTestFinished, test } from 'vitest';
import { runKvctlHere } from '../support/cli/kvctl.ts';

const root = 'app:collection/guests/';

async function setUp() {
  const directory = mkdtempSync(join(tmpdir(), 'collection-copies-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const db = await open({
    dataDir: join(directory, 'data'),
    listenClientUrls: ['http://127.0.0.1:0'],
    tuning: { maxTxnOps: 16 },
  });
  onTestFinished(() => db.close());
  const kvctl = (args: string[], stdin = '') => runKvctlHere({ args, stdin }, `127.0.0.1:${db.clientPorts[0]}`);
  return { db, kvctl, backup: join(directory, 'backup') };
}

describe.each(['load', 'restore-keys'])('%s --overwrite', (command) => {
  /** Saves guests with the seats 0, 1, 2 and so on, gives them the seats `moved`, and copies the saved ones back. */
  async function undo(moved: readonly number[], takenByOther?: number) {
    const { db, kvctl, backup } = await setUp();
    const guests = new Collection<{ seat: number }>(db.namespace('app:'), 'guests', { unique: ['seat'] });
    const seat = (seats: readonly number[]) => Promise.all(seats.map((seat, i) => guests.put(`é${i}`, { seat })));
    await seat([...moved.keys()]);
    const revision = `${(await db.kv.get(root)).header.revision}`;
    const saved = await kvctl(command === 'load' ? ['dump', root] : ['backup', 'run', '--once', backup]);
    await db.kv.delete(root, { prefix: true });
    await seat(moved);
    if (takenByOther !== undefined) await guests.put('other', { seat: takenByOther });
    const prefix = `${root}records/${Buffer.from('é').toString('latin1')}`;
    const { code, stdout, stderr } = await (command === 'load'
      ? kvctl(['load', '--overwrite'], saved.stdout)
      : kvctl(['backup', 'restore-keys', backup, '--prefix', prefix, '--rev', revision, '--overwrite', '--yes']));
    expect(await guests.reindex()).toEqual({ added: 0, removed: 0 });
    return { code, stdout, stderr, seats: [...(await guests.map({})).values()].map(({ seat }) => seat) };
  }

  test.each([
    ['an exchange', [1, 0]],
    ['a rotation and an exchange', [1, 2, 0, 4, 3]],
    ['a shift up', [1, 2, 3, 4, 5]],
    ['a shift down', [-1, 0, 1, 2, 3]],
  ])('undoes %s of unique values', async (_, moved) => {
    const stdout = expect.stringContaining(`${command === 'load' ? 'written' : 'restored'}: ${moved.length}`);
    expect(await undo(moved)).toMatchObject({ code: 0, stdout, seats: [...moved.keys()] });
  });

  test('rejects a rotation that exceeds one transaction', async () => {
    const moved = Array.from({ length: 10 }, (_, i) => (i + 1) % 10);
    const stderr = expect.stringContaining('10 records exchange unique values');
    expect(await undo(moved)).toMatchObject({ code: 1, stderr, seats: moved });
  });

  test('rejects a value whose owner is not in the copy', async () => {
    const stderr = expect.stringContaining('records "other" and');
    expect(await undo([1, 2], 0)).toMatchObject({ code: 1, stderr, seats: [0, 1, 2] });
  });
});

test('names the permission that a write of a record needs', async () => {
  const { db, kvctl } = await setUp();
  for (const name of ['root', 'worker']) {
    await db.auth.userAdd(name, 'secret');
    await db.auth.roleAdd(name);
    await db.auth.userGrantRole(name, name);
  }
  await db.auth.roleGrantPermission('worker', 'READWRITE', `${root}records/`, { prefix: true });
  await kvctl(['auth', 'enable']);
  expect(await kvctl(['--user', 'worker:secret', 'put', `${root}records/a`, '{}'])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`grant readwrite on the prefix "${root}"`),
  });
});
