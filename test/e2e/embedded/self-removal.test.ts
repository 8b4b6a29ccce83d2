/** An embedded member that removes itself from its cluster. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from 'quorate';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../support/ports.ts';

async function removeOneOfTwo(thread: boolean) {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-removal-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const [a = '', b = '', clientUrl = ''] = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
  const onFatal = vi.fn();
  const common = { cluster: { members: { a, b } }, onFatal };
  const [left, removed] = await Promise.all([
    open({ ...common, name: 'a', dataDir: join(directory, 'a') }),
    open({ ...common, name: 'b', dataDir: join(directory, 'b'), listenClientUrls: [clientUrl], thread }),
  ]);
  onTestFinished(async () => void (await Promise.all([left.close(), removed.close()])));
  // The strict check rejects the removal until the connection is five seconds old.
  const { members } = await vi.waitFor(() => removed.cluster.memberRemove(removed.memberId), { timeout: 20_000 });
  expect(members.map(({ id }) => id)).toEqual([left.memberId]);
  return { left, removed, clientUrl, onFatal };
}

test.each([false, true])('closes without a fatal error (thread: %s)', async (thread) => {
  const { left, removed, onFatal } = await removeOneOfTwo(thread);
  await removed.close();
  await left.text.put('key', 'value');
  expect(onFatal).not.toHaveBeenCalled();
});

test('refuses new clients immediately, and fails unless it is closed', async () => {
  const { clientUrl, onFatal } = await removeOneOfTwo(false);
  await expect(fetch(`${clientUrl}/version`)).rejects.toThrow('fetch failed');
  await vi.waitFor(() => expect(onFatal).toHaveBeenCalledOnce(), { timeout: 20_000 });
  expect(String(onFatal.mock.calls[0])).toContain('permanently removed');
});
