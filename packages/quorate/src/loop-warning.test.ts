import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { nodePlatform } from './node-platform.ts';
import { openOn } from './open.ts';
import type { Platform } from './replicas/platform.ts';

test('only a clustered member monitors its event loop, until it closes, and warns without a logger', async () => {
  const emitWarning = vi.fn();
  process.on('warning', emitWarning);
  onTestFinished(() => void process.off('warning', emitWarning));
  const stop = vi.fn();
  const watchLoop = vi.fn<NonNullable<Platform['watchLoop']>>(() => stop);
  const platform = { ...nodePlatform, watchLoop };

  await (await openOn(platform, { inMemory: true })).close();
  expect(watchLoop).not.toHaveBeenCalled();

  const cluster = { members: { a: 'http://127.0.0.1:1' }, listenPeerUrls: ['http://127.0.0.1:0'] };
  const db = await openOn(platform, { name: 'a', inMemory: true, cluster });
  watchLoop.mock.lastCall![0].warn('delayed');
  expect(stop).not.toHaveBeenCalled();
  await db.close();
  expect(stop).toHaveBeenCalledOnce();
  await vi.waitFor(() => expect(emitWarning).toHaveBeenCalledWith(expect.objectContaining({ message: 'delayed' })));
});

test('the owner of a directory monitors its event loop only while others are attached, and warns without a logger', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'loop-warning-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const emitWarning = vi.fn();
  process.on('warning', emitWarning);
  onTestFinished(() => void process.off('warning', emitWarning));
  const stop = vi.fn();
  const watchOwnerLoop = vi.fn<NonNullable<Platform['watchOwnerLoop']>>(() => stop);
  const share = () => openOn({ ...nodePlatform, watchOwnerLoop }, { dataDir, shared: true });

  const owner = await share();
  onTestFinished(() => owner.close());
  expect(watchOwnerLoop).not.toHaveBeenCalled();
  const other = await share();
  watchOwnerLoop.mock.lastCall![0].warn('stalled');
  expect(stop).not.toHaveBeenCalled();
  await other.close();
  await vi.waitFor(() => expect(stop).toHaveBeenCalled(), 20_000);
  expect(watchOwnerLoop).toHaveBeenCalledOnce();
  expect(emitWarning).toHaveBeenCalledWith(expect.objectContaining({ message: 'stalled' }));
});
