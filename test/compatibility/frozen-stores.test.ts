/** The data directories and backups of a single member of each release. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { silentLogger } from '@quorate/base';
import { Client } from '@quorate/client';
import { describe, expect, onTestFinished, test } from 'vitest';
import { runKvctlHere } from '../support/cli/kvctl.ts';
import { contentsOf, digestOf } from './manifest.ts';
import { isSince, releasesSince, thaw } from './thaw.ts';

const listenClientUrls = ['http://127.0.0.1:0'];

describe.for(releasesSince('0.1.0'))('%s', (version) => {
  test.for(['stopped', 'killed'])('a %s member opens whole, and accepts writes', async (name) => {
    const { directory, manifest, open } = thaw(version);
    expect(readdirSync(join(directory, name)).includes('db.index')).toBe(isSince(version, '0.9.0'));
    const messages: string[] = [];
    const log = (message: string, fields?: object): void => void messages.push(`${message} ${inspect(fields)}`);
    const logger = { ...silentLogger, info: log, warn: log, with: () => logger };
    const db = await open(name, { logger, shared: name === 'killed' && isSince(version, '0.10.0') });

    expect(await contentsOf(db)).toEqual(manifest.store);
    expect(await db.text.get('key/1')).toBe('only in the WAL');
    // The saved index is only a cache, which is rebuilt if its format has changed.
    const rebuilds = messages.filter((message) => message.includes('rebuilding it from'));
    expect(rebuilds.filter((message) => !message.includes('another format'))).toEqual([]);

    expect((await db.kv.put('new', 'v')).header.revision).toBe(manifest.store.data.revision + 1);
    const written = await contentsOf(db);
    await db.close();
    expect(await contentsOf(await open(name))).toEqual(written);
  });

  test('a snapshot is restored whole with --bump-revision 0', async () => {
    const { directory, manifest, open } = thaw(version);
    await restore(directory, '--bump-revision', '0');
    const db = await open('restored');
    expect((await contentsOf(db)).data).toEqual(manifest.store.data);
    expect((await db.kv.put('new', 'v')).header.revision).toBe(manifest.store.data.revision + 1);
  });

  test('a snapshot is restored with all current keys by default', async () => {
    const { directory, manifest, open } = thaw(version);
    await restore(directory);
    const db = await open('restored');
    const { keys, revision } = (await contentsOf(db)).data;
    expect(keys).toEqual(manifest.store.data.keys);
    expect(revision).toBeGreaterThanOrEqual(manifest.store.data.revision + 1_000_000_000);
  });
});

test.for(releasesSince('0.4.5'))('a user of %s keeps the password and the permissions', async (version) => {
  const db = await thaw(version).open('stopped', { listenClientUrls });
  const endpoints = [`127.0.0.1:${db.clientPorts[0]}`];
  const alice = new Client({ endpoints, username: 'alice', password: 'password of alice' });
  onTestFinished(() => alice.close());
  expect(await alice.text.get('key/1')).toBe('only in the WAL');
  await expect(alice.text.get('leased')).rejects.toThrow('permission denied');
});

test('exactly-once writes start in a store from before they existed', async () => {
  const db = await thaw('0.1.0').open('stopped', { listenClientUrls });
  const url = `http://127.0.0.1:${db.clientPorts[0]}`;
  await using client = new Client({ endpoints: [url] });
  await client.kv.put('k', 'v');
  expect(await (await fetch(`${url}/metrics`)).text()).toMatch(/^quorate_write_sessions 1$/m);
});

/**
 * In these backups, a renewable lease has 599 of its 600 s left. Their releases exported that remainder. An export
 * now omits it, because the lease may have been renewed since, and has the same bytes otherwise.
 */
const digestsWithoutRemainingTtl: Readonly<Record<string, string>> = {
  '0.12.0': '2ec99c44e87a4353',
  '0.13.0': 'd3c00e1a5792094d',
  '0.16.0': '04e89817fc8cfabd',
};

test.for(releasesSince('0.5.0'))(
  'a continuous backup of %s is listed, exported, verified and continued',
  async (version) => {
    const { directory, manifest, open } = thaw(version);
    const { list, exported } = manifest.backup!;
    const { revision, keys } = manifest.store.data;
    const db = await open('stopped', { listenClientUrls });
    const backup = (command: string, ...args: string[]): Promise<string> => {
      const login = ['--user', 'root:password of root'];
      return kvctl([...login, 'backup', command, join(directory, 'backup'), ...args], db.clientPorts[0]);
    };

    expect(await backup('list', '-w', 'json')).toBe(list);
    const file = join(directory, 'exported.db');
    await backup('export', file, '--rev', `${exported.revision}`);
    expect(digestOf(readFileSync(file))).toBe(digestsWithoutRemainingTtl[version] ?? exported.digest);

    await db.kv.put('new', 'v');
    expect(await backup('run', '--once')).toBe(
      `Continuing after revision ${revision}\nBacked up to revision ${revision + 1}\n`,
    );
    expect(await backup('verify', '--running')).toContain(
      `the running cluster is the same at revision ${revision + 1}; keys: ${keys.length + 1}`,
    );
  },
);

function restore(directory: string, ...flags: string[]): Promise<string> {
  return kvctl([
    'snapshot',
    'restore',
    join(directory, 'snapshot.db'),
    '--data-dir',
    join(directory, 'restored'),
    ...flags,
  ]);
}

/** Returns the output of a command that must succeed. An offline command needs no port. */
async function kvctl(args: readonly string[], port = 0): Promise<string> {
  const result = await runKvctlHere({ args }, `127.0.0.1:${port}`);
  expect(result).toMatchObject({ code: 0 });
  return result.stdout;
}
