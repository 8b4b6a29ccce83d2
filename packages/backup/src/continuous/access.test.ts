import { SeededRandom } from '@quorate/base';
import { RpcError } from '@quorate/client';
import { KvError, Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import { TestBackup, writeFile } from '../testing/test-backup.ts';
import { listAccessFiles } from './access-files.ts';
import { listSeries, totalBytes } from './catalog.ts';
import { listContents } from './contents.ts';
import type { RecorderOptions } from './recorder-options.ts';
import { verifyBackup } from './verify.ts';

const hourMs = 3_600_000;

async function recording(options?: Partial<RecorderOptions>): Promise<TestBackup> {
  const backup = new TestBackup(options);
  backup.cluster.setUser('root', 'first');
  backup.start();
  await backup.clock.run(1_000);
  return backup;
}

/** Returns the revision. */
function write({ cluster }: TestBackup): number {
  cluster.write([{ key: 'k', value: `${cluster.revision}` }]);
  return cluster.revision;
}

test('each change is recorded within 10 s without a full backup, and restored by revision and time', async () => {
  const backup = await recording();
  const { cluster, clock, disk } = backup;
  const changes = [
    () => undefined,
    () => cluster.setUser('alice', 'hash'),
    () => Object.assign(cluster.authStatus, { enabled: true }),
    () => cluster.setUser('root', 'second'),
    () => cluster.setUser('alice', undefined),
  ];
  const seen = [];
  for (const change of changes) {
    change();
    await clock.run(10_000);
    const access = { users: new Map(cluster.users), isAuthEnabled: cluster.authStatus.enabled, warnings: [] };
    expect(await backup.restored()).toMatchObject(access);
    seen.push({ revision: write(backup), timeMs: clock.wallMs() + 1_000, access });
    await clock.run(10_000);
    write(backup);
  }
  await clock.run(1_000);
  await backup.stop();
  for (const { revision, timeMs, access } of seen) {
    expect(await backup.restored({ revision })).toMatchObject(access);
    expect(await backup.restored({ timeMs })).toMatchObject(access);
  }
  expect((await listSeries(disk))[0]!.fulls).toHaveLength(1);
});

test('a state from while the recorder was down has a warning, and never loses authentication', async () => {
  const backup = new TestBackup();
  const { cluster, clock } = backup;
  const single = async (change: () => void): Promise<number> => {
    clock.advance(60_000);
    change();
    const revision = write(backup);
    write(backup);
    await backup.once();
    return revision;
  };
  await single(() => cluster.setUser('alice', 'hash'));
  const enabled = await single(() => Object.assign(cluster.authStatus, { enabled: true }));
  const deleted = await single(() => cluster.setUser('alice', undefined));
  expect(await backup.restored()).toMatchObject({ users: new Map(), isAuthEnabled: true, warnings: [] });
  expect(await backup.restored({ revision: enabled - 1 })).toMatchObject({ isAuthEnabled: false, warnings: [] });
  expect(await backup.restored({ revision: enabled })).toMatchObject({
    isAuthEnabled: true,
    warnings: [expect.stringContaining('this state has the later ones, with authentication enabled')],
  });
  expect(await backup.restored({ revision: deleted })).toMatchObject({
    users: new Map([['alice', 'hash']]),
    warnings: [
      expect.stringMatching(/changed after \S+ \(revision 5\) and before \S+ \(revision 7\); .* earlier ones/),
    ],
  });
});

test('a recorder whose login stops working fails, and the backup warns until the next one runs', async () => {
  const backup = await recording();
  const { cluster, clock, disk } = backup;
  cluster.authStatus.enabled = true;
  await clock.run(10_000);
  cluster.setUser('root', 'second');
  cluster.authError = new KvError('authFailed');
  await clock.run(10_000);
  await expect(backup.stop()).rejects.toThrow('restart it as a user with the role root');
  expect((await backup.restored()).warnings).toEqual([expect.stringContaining('check them before clients connect')]);
  expect((await listContents(disk)).warnings).toEqual([expect.stringContaining('lacks a change of users')]);
  cluster.authError = undefined;
  await backup.once();
  expect(await backup.restored()).toMatchObject({ users: cluster.users, warnings: [] });
});

test('a restore fails if enabling authentication locked out the recorder, until the next one runs', async () => {
  const backup = await recording();
  const { cluster, clock, disk } = backup;
  cluster.authStatus.enabled = true;
  cluster.authError = new KvError('userEmpty');
  const secret = write(backup);
  await clock.run(10_000);
  await expect(backup.stop()).rejects.toThrow('the cluster rejects the recorder');
  await expect(backup.restored()).rejects.toThrow(`--series 1 --rev ${secret - 1} for the state before that`);
  expect((await verifyBackup(disk)).problems).toMatchObject([{ reason: expect.stringContaining('lacks the users') }]);
  expect(await backup.restored({ revision: secret - 1 })).toMatchObject({ kvs: [], isAuthEnabled: false });
  cluster.authError = undefined;
  write(backup);
  // A full backup ends the gap, as it does if it is faster than the download of the users.
  clock.advance(2 * hourMs);
  await backup.once();
  for (const { kind, name } of await listAccessFiles(disk)) if (kind === 'access') await disk.remove(name);
  expect(await backup.restored({ revision: secret })).toMatchObject({ isAuthEnabled: true });
  expect(await backup.restored()).toMatchObject({ isAuthEnabled: true, warnings: [] });
});

test('a restore fails if authentication is enabled while the users cannot be downloaded', async () => {
  const backup = await recording();
  const { cluster, clock, disk } = backup;
  cluster.dead.add('a:1').add('b:1');
  cluster.setUser('root', 'second');
  await clock.run(10_000);
  cluster.authStatus.enabled = true;
  const revision = write(backup);
  await clock.run(10_000);
  await backup.stop();
  const { name } = (await listAccessFiles(disk)).at(-1)!;
  await expect(backup.restored()).rejects.toThrow(`move ${name} out of the directory`);
  await disk.remove(name);
  expect(await backup.restored()).toMatchObject({ revision, isAuthEnabled: false });
});

test('a failed download is reported once and retried, while keys are still recorded', async () => {
  const backup = await recording();
  const { cluster, clock, events } = backup;
  cluster.dead.add('a:1').add('b:1');
  cluster.setUser('root', 'second');
  await clock.run(30_000);
  const revision = write(backup);
  await clock.run(1_000);
  expect(await backup.restored()).toMatchObject({ revision, warnings: [expect.stringContaining('earlier ones')] });
  cluster.dead.clear();
  await clock.run(10_000);
  await backup.stop();
  expect(events.map(({ kind }) => kind)).toEqual(['begun', 'full', 'accessFailed', 'access']);
  expect(await backup.restored()).toMatchObject({ users: cluster.users, warnings: [] });
});

test('after a power failure at any sync, new keys have the new users or a warning', async () => {
  for (let syncs = 1, hasCrashed = true; hasCrashed; syncs++) {
    const backup = new TestBackup();
    const { cluster, clock, disk } = backup;
    await backup.once();
    clock.advance(60_000);
    cluster.setUser('alice', 'hash');
    const revision = write(backup);
    let left = syncs;
    const syncDirectory = disk.syncDirectory.bind(disk);
    disk.syncDirectory = async (...args) => {
      if (--left === 0) backup.crash(new SeededRandom(syncs));
      else await syncDirectory(...args);
    };
    backup.start();
    await clock.run(1_000);
    hasCrashed = left <= 0;
    if (!hasCrashed) await backup.stop();
    disk.syncDirectory = syncDirectory;
    const { users, warnings, revision: last } = await backup.restored();
    expect(last < revision || users.has('alice') || warnings.length > 0).toBe(true);
    await backup.once();
    expect(await backup.restored()).toMatchObject({ revision, users: cluster.users, warnings: [] });
  }
});

test('frequent changes among many users take little space, and expire with their full backup', async () => {
  const backup = new TestBackup({ fullEveryMs: 300_000, keepMs: 300_000 });
  const { cluster, clock, disk } = backup;
  for (let i = 0; i < 500; i++) cluster.setUser(`user${i}`, 'h'.repeat(60));
  backup.start();
  const seen = [];
  for (let i = 0; i < 100; i++) {
    cluster.setUser(`user${i}`, i % 3 === 0 ? undefined : `${i}`);
    await clock.run(10_000);
    seen.push({ revision: write(backup), users: new Map(cluster.users) });
    write(backup);
  }
  await clock.run(1_000);
  await backup.stop();
  const files = (await listAccessFiles(disk)).filter(({ kind }) => kind === 'access');
  expect(files.length).toBeLessThan(70);
  expect((await totalBytes(disk, files)) / files.length).toBeLessThan((500 * 60) / 8);
  for (const { revision, users } of seen.slice(-30)) expect((await backup.restored({ revision })).users).toEqual(users);
  expect((await verifyBackup(disk)).problems).toEqual([]);
});

test('a newer full backup wins over access files, as after a rollback to 0.17.0', async () => {
  const backup = await recording();
  const { cluster, clock, disk } = backup;
  cluster.setUser('root', 'second');
  await clock.run(10_000);
  await backup.stop();
  clock.advance(2 * hourMs);
  cluster.setUser('root', 'third');
  // Without the status, the recorder takes only full backups.
  cluster.authError = new RpcError({ status: Status.UNIMPLEMENTED, details: 'unknown', endpoint: 'a:1', sent: true });
  await backup.once();
  expect(backup.events).toContainEqual({ kind: 'accessUnsupported' });
  expect(await listAccessFiles(disk)).toHaveLength(2);
  expect(await backup.restored()).toMatchObject({ users: cluster.users, warnings: [] });
});

test('a corrupt access file fails the restore, and the recorder writes another', async () => {
  const backup = await recording();
  const { cluster, clock, disk } = backup;
  cluster.setUser('root', 'second');
  await clock.run(10_000);
  await backup.stop();
  const { name } = (await listAccessFiles(disk)).at(-1)!;
  await writeFile(disk, name, Buffer.from(disk.contents().get(name)!.toString().replace('root', 'toor')));
  await expect(backup.restored()).rejects.toThrow(`${name} is corrupt; to accept earlier users and roles, move`);
  expect((await verifyBackup(disk)).problems).toMatchObject([{ file: name, reason: 'is corrupt' }]);
  await backup.once();
  expect((await backup.restored()).users).toEqual(cluster.users);
});
