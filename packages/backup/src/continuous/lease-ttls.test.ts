import { idWithDeadline } from '@quorate/lease';
import { leaseService } from '@quorate/proto';
import { expect, test } from 'vitest';
import { TestBackup } from '../testing/test-backup.ts';

const month = 30 * 86_400;
const ttlPath = leaseService.methods.leaseTimeToLive.path;

async function recording(): Promise<TestBackup> {
  const backup = new TestBackup();
  backup.start();
  await backup.clock.run(1_000);
  return backup;
}

test('a change waits for its TTL, even across a restart of the recorder', async () => {
  const backup = await recording();
  const { cluster, clock } = backup;
  cluster.fault = () => 'before';
  cluster.leases.set(1n, month);
  cluster.write([{ key: 'plain', value: '' }]);
  cluster.write([{ key: 'token', value: '', lease: 1n }]);
  await clock.run(20_000);
  expect(await backup.stop()).toBe(2);
  cluster.fault = () => 'none';
  await backup.once();
  expect(await backup.restored()).toMatchObject({ revision: 3, leases: new Map([[1n, month]]), warnings: [] });
});

test('frozen members other than that of the watch do not delay a change with a lease', async () => {
  const backup = await recording();
  const { cluster, clock } = backup;
  for (const endpoint of ['a:1', 'b:1']) cluster.network.behavior.set(endpoint, 'frozen');
  cluster.leases.set(1n, month);
  cluster.write([{ key: 'token', value: '', lease: 1n }]);
  await clock.run(1_000);
  expect(await backup.stop()).toBe(2);
  expect((await backup.restored()).leases).toEqual(new Map([[1n, month]]));
});

test('a lease that one response does not know is requested again', async () => {
  const backup = await recording();
  const { cluster, clock } = backup;
  cluster.write([{ key: 'token', value: '', lease: 1n }]);
  cluster.beforeCall = (path) => void (path !== ttlPath && cluster.leases.set(1n, month));
  await clock.run(1_000);
  await backup.stop();
  expect((await backup.restored()).leases).toEqual(new Map([[1n, month]]));
});

test('a lease ID that is granted again has the TTL of its time', async () => {
  const backup = new TestBackup();
  const { cluster, clock } = backup;
  cluster.leases.set(1n, 5);
  backup.start();
  const revisions: number[] = [];
  for (const ttl of [5, month, 70]) {
    await clock.run(1_000);
    cluster.endLease(1n);
    cluster.leases.set(1n, ttl);
    cluster.write([{ key: 'token', value: '', lease: 1n }]);
    revisions.push(cluster.revision);
  }
  await clock.run(1_000);
  await backup.stop();
  const ttls = [];
  for (const revision of revisions) ttls.push((await backup.restored({ revision })).leases.get(1n));
  expect(ttls).toEqual([5, month, 70]);
});

test('a restore names the keys of a lease that ended before the recorder saw it', async () => {
  const backup = new TestBackup();
  const { cluster } = backup;
  await backup.once();
  cluster.leases.set(1n, month);
  cluster.write([{ key: 'token', value: '', lease: 1n }]);
  cluster.endLease(1n);
  await backup.once();
  expect((await backup.restored()).warnings).toEqual([]);
  expect((await backup.restored({ revision: 2 })).warnings).toEqual([
    'some leases ended before their TTL was recorded; keys that expire 60 s after a restore: 1, such as "token"',
  ]);
});

test('a restore names the keys whose lease is missing from the full backup', async () => {
  const backup = new TestBackup();
  backup.cluster.write([{ key: 'orphan', value: '', lease: 1n }]);
  await backup.once();
  expect((await backup.restored()).warnings).toEqual([expect.stringContaining('a restore: 1, such as "orphan"')]);
});

test('an expired lease that the recorder never saw keeps the deadline in its ID', async () => {
  const backup = new TestBackup();
  const { cluster, clock } = backup;
  await backup.once();
  const id = idWithDeadline(clock.wallMs(), 5, 0)!;
  cluster.leases.set(id, 5);
  cluster.write([{ key: 'token', value: '', lease: id }]);
  clock.advance(5_000);
  cluster.endLease(id);
  await backup.once();
  expect(await backup.restored({ revision: 2 })).toMatchObject({ leases: new Map([[id, 5]]), warnings: [] });
});

test('only a lease that cannot have been renewed keeps the remaining TTL of the full backup', async () => {
  const backup = new TestBackup();
  const { cluster, clock } = backup;
  const withDeadline = idWithDeadline(clock.wallMs(), month, 0)!;
  cluster.leases.set(1n, month).set(withDeadline, month);
  cluster.remainingTtl = 10;
  await backup.once();
  expect(Object.fromEntries((await backup.restored()).leases)).toEqual({ 1: month, [`${withDeadline}`]: 10 });
});
