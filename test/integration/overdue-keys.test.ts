/** A restore does not bring back a key whose `ttl` has passed since the backup. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from '@quorate/quorate';
import { nodeClock } from '@quorate/runtime';
import { expect, onTestFinished, test, vi } from 'vitest';
import { runKvctlHere } from '../support/cli/kvctl.ts';

test('an overdue key is gone at the first read after a snapshot restore and a point-in-time restore', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'overdue-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const [snapshot, continuous] = [join(directory, 'snapshot.db'), join(directory, 'continuous')];
  const yesterday = vi.spyOn(nodeClock, 'wallMs').mockImplementation(() => Date.now() - 86_400_000);
  onTestFinished(() => yesterday.mockRestore());
  const source = await open({ dataDir: join(directory, 'source'), listenClientUrls: ['http://127.0.0.1:0'] });
  onTestFinished(() => source.close());
  const endpoint = `127.0.0.1:${source.clientPorts[0]}`;
  const kvctl = async (args: string[]): Promise<void> =>
    expect(await runKvctlHere({ args }, endpoint)).toMatchObject({ code: 0 });
  const record = () => kvctl(['backup', 'run', continuous, '--once']);
  // The keys are only in the recorded changes, and not in the full backup.
  await record();
  await source.text.put('token', 'x', { ttl: 900 });
  await source.text.put('week', 'x', { ttl: 7 * 86_400 });
  const { header } = await source.kv.get('week');
  await record();
  await source.backup(snapshot);
  await source.close();
  yesterday.mockRestore();

  for (const command of [
    ['snapshot', 'restore', snapshot],
    ['backup', 'restore', continuous, '--rev', String(header.revision)],
  ]) {
    const dataDir = join(directory, `${command[0]}-restored`);
    await kvctl([...command, '--data-dir', dataDir]);
    const db = await open({ dataDir });
    onTestFinished(() => db.close());
    expect([...(await db.text.map('')).keys()]).toEqual(['week']);
  }
});
