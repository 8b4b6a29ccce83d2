/** The kvctl executable operates a real member. */
import { expect, onTestFinished, test } from 'vitest';
import { runKvctl } from '../support/cli/kvctl.ts';
import { KvdCluster } from '../support/servers/kvd-process.ts';

test('puts and gets a key, and disarms an alarm that blocks writes', async () => {
  const cluster = await KvdCluster.start(1);
  onTestFinished(() => cluster.close());
  const endpoint = cluster.endpoints[0]!;
  const kvctl = (...args: string[]) => runKvctl(['--endpoints', endpoint, '--command-timeout', '20s', ...args]);
  const body = JSON.stringify({ action: 'ACTIVATE', alarm: 'NOSPACE', memberID: '1' });
  expect((await fetch(`http://${endpoint}/v3/maintenance/alarm`, { method: 'POST', body })).status).toBe(200);

  expect(await kvctl('put', 'hello', 'early')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('space exceeded'),
  });
  expect(await kvctl('alarm', 'disarm')).toMatchObject({ code: 0, stdout: expect.stringContaining('alarm:NOSPACE') });
  expect(await kvctl('put', 'hello', 'world')).toMatchObject({ code: 0, stdout: 'OK\n' });
  expect(await kvctl('get', 'hello')).toMatchObject({ code: 0, stdout: 'hello\nworld\n' });
});
