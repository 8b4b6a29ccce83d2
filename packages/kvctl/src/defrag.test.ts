import { maintenanceService, Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import { FakeCluster } from './testing/fake-io.ts';

const { defragment, status } = maintenanceService.methods;
const cluster = (): FakeCluster => new FakeCluster().respond(status, {});

test('defragments each endpoint and prints its duration', async () => {
  const { code, stdout, stderr } = await cluster().respond(defragment, {}).run('defrag --endpoints a:1,b:1');
  expect([code, stderr]).toEqual([0, '']);
  expect(stdout).toMatch(
    /^Finished defragmenting etcd member\[a:1\]\. took [\d.]+[mµn]?s\nFinished defragmenting etcd member\[b:1\]\. took [\d.]+[mµn]?s\n$/,
  );
});

test('reports a failure and continues with the other endpoints', async () => {
  const full = cluster().reject(defragment, Status.UNKNOWN, 'cannot write backend: no room');
  const { code, stdout, stderr, requests } = await full.run('defrag --endpoints a:1,b:1');
  expect([code, stdout]).toEqual([1, '']);
  expect(stderr).toMatch(/^Failed to defragment etcd member\[a:1\]\. took [\d.]+[mµn]?s\. \(.*no room\)\nFailed .*b:1/);
  expect(requests.filter(({ path }) => path === defragment.path)).toHaveLength(2);
});

test('reports an unresponsive member after the command timeout and continues', async () => {
  const half = new FakeCluster().respond(status, {}, 'b:1').respond(defragment, {}, 'b:1');
  const { code, stdout, stderr, tookMs } = await half.run('defrag --endpoints a:1,b:1');
  expect([code, tookMs]).toEqual([1, 5_000]);
  expect(stderr).toMatch(/Failed to defragment etcd member\[a:1\]\. took 5s\. \(context deadline exceeded\)/);
  expect(stdout).toMatch(/^Finished defragmenting etcd member\[b:1\]/);
});

test('has no defragmentation deadline unless --command-timeout is set', async () => {
  const limitOf = async (line: string): Promise<number | undefined> => {
    const { requests } = await cluster().respond(defragment, {}).run(line);
    return requests.find(({ path }) => path === defragment.path)!.timeoutMs;
  };
  expect(await limitOf('defrag --endpoints a:1')).toBeUndefined();
  expect(await limitOf('defrag --endpoints a:1 --command-timeout 7s')).toBe(7_000);
});
