import { KvError } from '@quorate/proto';
import { expect, onTestFinished, test, vi } from 'vitest';
import { replaceSystem, system } from '../common/system.ts';
import { Kv } from '../kv/kv.ts';
import { collectGarbage } from '../testing/collect-garbage.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';

function setUp() {
  const cluster = new MiniCluster();
  const client = cluster.client();
  for (const key of ['k/1', 'k/2', 'k/3']) cluster.put(key, '');
  return { cluster, client, get: vi.spyOn(client.kv, 'get') };
}

/** Like `setUp`, with functions that start a scan at a new revision and record the renewals of all namespaces. */
function setUpScans() {
  const cluster = new MiniCluster();
  const client = cluster.client();
  for (const key of ['k/1', 'k/2', 'k/3']) cluster.put(key, '');
  const get = vi.spyOn(Kv.prototype, 'get');
  onTestFinished(() => get.mockRestore());
  const start = async (options: { signal?: AbortSignal; endpoint?: string } = {}) => {
    cluster.put('other', '');
    const scan = client.namespace('k/').text.scan('', { pageKeys: 1, ...options });
    await scan.next();
    return { scan, revision: cluster.revision };
  };
  const renewalsIn = async (durationMs: number) => {
    get.mockClear();
    await cluster.clock.run(durationMs);
    return get.mock.calls.map(([, options]) => options?.revision);
  };
  return { cluster, client, get, start, renewalsIn };
}

test('a reader that does not wait between pages sends no extra request', async () => {
  const { cluster, client, get } = setUp();
  await client.text.map('k/', { pageKeys: 1 });
  await cluster.clock.run(60_000);
  expect(get).toHaveBeenCalledTimes(3);
});

test('the last page of a scan with a limit holds nothing', async () => {
  const { cluster, client, get } = setUp();
  await client.text.scan('k/', { limit: 2 }).next();
  await cluster.clock.run(60_000);
  expect(get).toHaveBeenCalledOnce();
});

test.for(['return', 'close', 'an hour'])('a hold ends after %s', async (end) => {
  const { cluster, client, get } = setUp();
  const scan = client.text.scan('k/', { pageKeys: 1 });
  await scan.next();
  await cluster.clock.run(5_000);
  expect(get).toHaveBeenCalledTimes(3);
  if (end === 'return') await scan.return();
  else if (end === 'close') client.close();
  else cluster.clock.skip(3_600_000);
  await cluster.clock.run(5_000);
  get.mockClear();
  await cluster.clock.run(60_000);
  expect(get).not.toHaveBeenCalled();
  await scan.return();
});

test('all scans of a handle and its namespaces share one renewal, of the oldest revision', async () => {
  const { cluster, start, renewalsIn } = setUpScans();
  const scans = [await start()];
  const { revision } = scans[0]!;
  expect(await renewalsIn(1)).toEqual([revision]);
  for (let i = 0; i < 100; i++) scans.push(await start());
  expect(await renewalsIn(9_000)).toEqual([revision, revision]);
  for (const { scan } of scans) await scan.return();
  expect(cluster.clock.timerCount).toBe(0);
});

test.for(['ends', 'is aborted', 'is compacted'])('a scan is still held after an older one %s', async (end) => {
  const { get, start, renewalsIn } = setUpScans();
  const stop = new AbortController();
  const [older, newer] = [await start({ signal: stop.signal }), await start()];
  if (end === 'is compacted') get.mockRejectedValueOnce(new KvError('compacted'));
  expect(await renewalsIn(1)).toEqual([older.revision]);
  if (end === 'ends') await older.scan.return();
  if (end === 'is aborted') stop.abort();
  expect(await renewalsIn(9_000)).toEqual([newer.revision, newer.revision]);
  await Promise.all([older.scan.return(), newer.scan.return()]);
});

test('a revision older than the renewed one is held immediately', async () => {
  const { client, start, renewalsIn } = setUpScans();
  const { scan, revision } = await start();
  await renewalsIn(1);
  const older = client.text.scan('k/', { pageKeys: 1, revision: revision - 1 });
  await older.next();
  expect(await renewalsIn(1)).toEqual([revision - 1]);
  await Promise.all([scan.return(), older.return()]);
});

test('a scan that is pinned to an endpoint does not renew for the others', async () => {
  const { start, renewalsIn } = setUpScans();
  const scans = [await start({ endpoint: 'b:1' }), await start()];
  expect(await renewalsIn(1)).toEqual(scans.map(({ revision }) => revision));
  for (const { scan } of scans) await scan.return();
});

test('garbage collection ends the holds of dropped scans, and no others', async () => {
  const { start, renewalsIn } = setUpScans();
  for (let i = 0; i < 10; i++) await start().then(() => undefined);
  const { scan, revision } = await start();
  await collectGarbage();
  expect(await renewalsIn(5_000)).toEqual([revision, revision]);
  await scan.return();
  expect(await renewalsIn(60_000)).toEqual([]);
});

test('in a simulation, a dropped scan keeps its hold, but not its page', async () => {
  onTestFinished(replaceSystem({ ...system(), observesGc: false }));
  const { get, start, renewalsIn } = setUpScans();
  const revision = await start().then((started) => started.revision);
  const pageKey = new WeakRef(get.mock.settledResults[0]!.value.kvs[0].key);
  get.mockClear();
  await collectGarbage();
  expect([pageKey.deref(), await renewalsIn(1)]).toEqual([undefined, [revision]]);
});
