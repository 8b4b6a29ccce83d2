import { RpcError } from '@quorate/client';
import { type KeyValue, Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import { replaceChange, TestBackup } from '../testing/test-backup.ts';
import { listSeries } from './catalog.ts';
import { changePayload, encodeFrame, FrameType, frameHeaderBytes, putOf } from './change-format.ts';
import { verifyBackup } from './verify.ts';

const hourMs = 3_600_000;

/** Two full backups, with a change before, between and after them. */
async function backedUp(): Promise<TestBackup> {
  const backup = new TestBackup({ fullEveryMs: hourMs });
  const { cluster, clock } = backup;
  for (const value of ['1', '2', '3']) {
    cluster.write([{ key: 'a', value }]);
    await backup.once();
    clock.advance(0.7 * hourMs);
  }
  return backup;
}

test('an intact backup matches its cluster', async () => {
  const { disk, cluster } = await backedUp();
  expect(await verifyBackup(disk, cluster.connect())).toEqual({
    notes: [
      'series 1: revisions 2 to 4 are intact; keys at the end: 1, as of 2023-11-14T23:37:21.000Z',
      'the running cluster is the same at revision 4; keys: 1',
      'the running cluster has the same TTLs; leases: 0',
      'the running cluster has the same users and roles; authentication is disabled',
    ],
    problems: [],
  });
  cluster.write([{ key: 'a', value: '4' }]);
  cluster.compact(5);
  const { problems } = await verifyBackup(disk, cluster.connect());
  expect(problems[0]!.reason).toContain('the cluster does not have revision 4, where the backup ends');
});

test('detects a forged change by comparing with the next full backup', async () => {
  const { disk, cluster } = await backedUp();
  const { fulls } = (await listSeries(disk))[0]!;
  const [kv] = cluster.stateAt(4) as [KeyValue];
  const payload = changePayload([putOf({ ...kv, value: Buffer.from('x') })]);
  await replaceChange(disk, kv, encodeFrame({ type: FrameType.changes, timeMs: 0, payload }));
  const { problems } = await verifyBackup(disk);
  expect(problems).toEqual([
    {
      file: fulls[1]!.name,
      offset: undefined,
      key: '',
      reason: `the changes since ${fulls[0]!.name} lead to another state; keys that differ: 1, such as "a"`,
    },
  ]);
});

test('reports corruption in the newest change file, but not a torn write', async () => {
  const { disk, cluster } = await backedUp();
  const last = (await listSeries(disk))[0]!.changes.at(-1)!;
  const bytes = disk.contents().get(last.name)!;
  const reasonFor = async (content: Buffer): Promise<string | undefined> => {
    await disk.remove(last.name);
    await (await disk.create(last.name)).write(0, content);
    const { problems } = await verifyBackup(disk);
    return problems.find(({ file }) => file === last.name)?.reason;
  };
  const [kv] = cluster.stateAt(4) as [KeyValue];
  const frameAt = bytes.indexOf(changePayload([putOf(kv)])) - frameHeaderBytes;
  const changed = (at: number): Buffer =>
    Buffer.concat([bytes.subarray(0, at), Buffer.from('~'), bytes.subarray(at + 1)]);
  expect(await reasonFor(bytes.subarray(0, frameAt + 30))).toBeUndefined();
  expect(await reasonFor(changed(frameAt + 30))).toBe(
    `is corrupt at byte ${frameAt}: ${bytes.length - frameAt} bytes of changes after revision 3 are unreadable`,
  );
  expect(await reasonFor(changed(20))).toBe('has a corrupt header');
});

test('reports a TTL that is missing from the backup, until a full backup has it', async () => {
  const backup = await backedUp();
  const { disk, cluster, clock } = backup;
  cluster.write([{ key: 'token', value: '', lease: 7n }]);
  await backup.once();
  cluster.leases.set(7n, 3_600);
  expect((await verifyBackup(disk, cluster.connect())).problems).toMatchObject([
    { reason: expect.stringContaining('keys whose TTL is missing or differs from the cluster\'s: 1, such as "token"') },
  ]);
  clock.advance(hourMs);
  await backup.once();
  expect((await verifyBackup(disk, cluster.connect())).problems).toEqual([]);
});

test('reports other users, unless a running recorder is about to record them', async () => {
  const backup = await backedUp();
  const { disk, cluster, clock } = backup;
  const problems = async () => (await clock.settle(verifyBackup(disk, cluster.connect()))).problems;
  cluster.setUser('root', 'hash');
  expect(await problems()).toMatchObject([
    { reason: expect.stringContaining('users, roles or authentication differ') },
  ]);
  backup.start();
  await clock.run(1_000);
  cluster.authStatus.enabled = true;
  expect(await problems()).toEqual([]);
  await backup.stop();
});

test('compares values that do not fit in one response', async () => {
  const backup = new TestBackup();
  backup.cluster.write(Array.from({ length: 20 }, (_, i) => ({ key: `k${i}`, value: 'large' })));
  await backup.once();
  const cluster = backup.cluster.connect();
  const { get } = cluster.kv;
  cluster.kv.get = async (...args) => {
    const page = await get(...args);
    if (page.kvs.length <= 4) return page;
    throw new RpcError({ status: Status.RESOURCE_EXHAUSTED, details: 'too large', endpoint: 'a:1', sent: true });
  };
  expect((await verifyBackup(backup.disk, cluster)).notes).toContain(
    'the running cluster is the same at revision 2; keys: 20',
  );
});
