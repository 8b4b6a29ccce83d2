/** The settings that a data directory remembers, on every kind of handle. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CorruptionError, StorageError, silentLogger } from '@quorate/base';
import { NodeDisk } from '@quorate/runtime';
import type { MemberConfig } from '@quorate/server';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type DurableOptions, op, open, type Quorate, type Tuning } from './index.ts';
import { nodePlatform } from './node-platform.ts';
import { openOn } from './open.ts';
import { AcceleratedHost } from './testing/accelerated-host.ts';
import { sourcePlatform } from './testing/source-thread.ts';

const service = { autoCompaction: false, quotaBackendBytes: 8e9, maxTxnOps: 2, maxRequestBytes: Infinity } as const;
const serviceConfig = { ...service, autoCompaction: undefined, compactOnNoSpace: false };

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-tuning-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Opens and closes a directory, and returns the configuration that its member ran with. */
async function configOf(dataDir: string, tuning: Tuning = {}, more: Partial<DurableOptions> = {}) {
  let config: MemberConfig | undefined;
  const onMemberStarted = (member: { config: MemberConfig }): void => {
    config = member.config;
  };
  await (await openOn({ ...nodePlatform, onMemberStarted }, { dataDir, tuning, ...more })).close();
  return config;
}

function writeThree(db: Quorate): Promise<unknown> {
  return db.kv.txn({ success: ['a', 'b', 'c'].map((key) => op.put(key, '')) });
}

test('keeps the settings that are omitted, replaces those that are given, and returns to the defaults', async () => {
  const dataDir = newDirectory();
  await configOf(dataDir);
  const defaults = await configOf(dataDir);
  await configOf(dataDir, { ...service, snapshotCount: 7 });
  expect(await configOf(dataDir)).toMatchObject({ ...serviceConfig, snapshotCount: 10_000 });
  await configOf(dataDir, { maxTxnOps: 9, autoCompaction: undefined });
  expect(await configOf(dataDir)).toMatchObject({ ...serviceConfig, maxTxnOps: 9 });
  await configOf(dataDir, { autoCompaction: true, quotaBackendBytes: 0, maxTxnOps: 10_000, maxRequestBytes: 0 });
  expect(await configOf(dataDir)).toEqual(defaults);
});

test('does not remember the default limit of operations', async () => {
  const dataDir = newDirectory();
  expect(await configOf(dataDir, { quotaBackendBytes: 8e9 })).toMatchObject({ maxTxnOps: 10_000 });
  expect(JSON.parse(readFileSync(join(dataDir, 'tuning'), 'utf8')).tuning).not.toHaveProperty('maxTxnOps');
});

test('a failed open changes no setting', async () => {
  const dataDir = newDirectory();
  await configOf(dataDir, service);
  await using other = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
  const listenClientUrls = [`http://127.0.0.1:${other.clientPorts[0]}`];
  await expect(configOf(dataDir, { autoCompaction: true }, { listenClientUrls })).rejects.toThrow('in use');
  expect(await configOf(dataDir)).toMatchObject(serviceConfig);
});

test('rejects and releases the directory if it cannot store the settings', async () => {
  const dataDir = newDirectory();
  await configOf(dataDir, service);
  mkdirSync(join(dataDir, 'tuning.next'));
  await expect(configOf(dataDir, { maxTxnOps: 9 })).rejects.toThrow(StorageError);
  expect(await configOf(dataDir)).toMatchObject(serviceConfig);
});

test('opens with the given settings on a disk that is too full to store them', async () => {
  const dataDir = newDirectory();
  await configOf(dataDir, service);
  const { create } = NodeDisk.prototype;
  const spy = vi.spyOn(NodeDisk.prototype, 'create').mockImplementation(function (this: NodeDisk, name, ...more) {
    const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
    return name === 'tuning.next' ? Promise.reject(full) : create.call(this, name, ...more);
  });
  onTestFinished(() => spy.mockRestore());
  const warn = vi.fn();
  const config = await configOf(dataDir, { maxTxnOps: 9 }, { logger: { ...silentLogger, warn } });
  expect(config).toMatchObject({ ...serviceConfig, maxTxnOps: 9 });
  expect(warn.mock.calls.filter(([message]) => message.includes('cannot remember its tuning'))).toHaveLength(1);
});

test('a directory that remembers no retention keeps the history that exceeds the default', async () => {
  const dataDir = newDirectory();
  // The default retention limits history to 25% of the quota.
  const tuning = { quotaBackendBytes: 4_000_000 };
  await using first = await open({ dataDir, tuning: { ...tuning, autoCompaction: false } });
  const { revision } = (await first.kv.put('key', 'first')).header!;
  for (let i = 0; i < 4; i++) await first.text.put('key', 'x'.repeat(400_000));
  await first.close();
  rmSync(join(dataDir, 'tuning'));

  const warn = vi.fn();
  const hasHistoryAfterOpen = async (given: Tuning): Promise<boolean> => {
    const host = new AcceleratedHost();
    await using db = await host.open({ dataDir, tuning: given, logger: { ...silentLogger, warn } });
    // Each write waits for the compaction that the preceding ticks have proposed.
    for (let i = 0; i < 5; i++) {
      await host.leap(200);
      await db.text.put('other', '');
    }
    return await db.kv.get('key', { revision }).then(
      () => true,
      () => false,
    );
  };
  expect(await hasHistoryAfterOpen(tuning)).toBe(true);
  expect(await hasHistoryAfterOpen({})).toBe(true);
  expect(await hasHistoryAfterOpen({ autoCompaction: true })).toBe(false);
  expect(warn.mock.calls.filter(([message]) => message.includes('more history than'))).toHaveLength(2);
});

test('a directory whose history fits the default retention remembers it', async () => {
  const dataDir = newDirectory();
  await configOf(dataDir);
  expect(await configOf(dataDir)).toMatchObject({ keepsFoundHistory: false, autoCompaction: { versionsMax: 50_000 } });
});

test('rejects an invalid remembered value, and opens once the file is deleted', async () => {
  const dataDir = newDirectory();
  await configOf(dataDir, service);
  writeFileSync(join(dataDir, 'tuning'), '{"program":"library","tuning":{"autoCompaction":{"mode":"revisiom"}}}');
  const failure = await configOf(dataDir).catch((error: unknown) => error);
  expect(failure).toBeInstanceOf(CorruptionError);
  expect(String(failure)).toContain('delete that file');
  rmSync(join(dataDir, 'tuning'));
  await configOf(dataDir, service);
  expect(await configOf(dataDir)).toMatchObject(serviceConfig);
});

test("keeps kvd's history, and warns until it is given a setting", async () => {
  const dataDir = newDirectory();
  const file = join(dataDir, 'tuning');
  writeFileSync(file, '{"program":"kvd","tuning":{"autoCompaction":false,"future":1}}');
  const warn = vi.fn();
  const logger = { ...silentLogger, warn };
  expect(await configOf(dataDir, {}, { logger })).toMatchObject({ autoCompaction: undefined });
  await configOf(dataDir, { autoCompaction: false }, { logger });
  await configOf(dataDir, {}, { logger });
  expect(warn.mock.calls.filter(([message]) => message.includes('because kvd has used it'))).toHaveLength(1);
  expect(readFileSync(file, 'utf8')).toBe('{"program":"library","tuning":{"autoCompaction":false,"future":1}}\n');
});

test.each([false, true])('a takeover keeps the settings without a warning, with thread: %s', async (thread) => {
  const directory = newDirectory();
  const platform = thread ? await sourcePlatform(directory) : nodePlatform;
  const warn = vi.fn();
  const options = { dataDir: join(directory, 'data'), shared: true, thread, logger: { ...silentLogger, warn } };
  await using first = await openOn(platform, { ...options, tuning: service });
  await using script = await openOn(platform, options);
  await first.close();
  await script.text.put('key', 'value');
  expect(script.isOwner).toBe(true);
  await expect(writeThree(script)).rejects.toMatchObject({ code: 'tooManyOps' });
  await using _restarted = await openOn(platform, { ...options, tuning: service });
  expect(warn.mock.calls.filter(([message]) => message.includes('take effect only'))).toEqual([]);
});

test('the settings of a process that only attaches are not remembered', async () => {
  const options = { dataDir: newDirectory(), shared: true, logger: silentLogger };
  await using owner = await open({ ...options, tuning: service });
  await (await open({ ...options, tuning: { autoCompaction: true } })).close();
  await owner.close();
  expect(await configOf(options.dataDir)).toMatchObject(serviceConfig);
});
