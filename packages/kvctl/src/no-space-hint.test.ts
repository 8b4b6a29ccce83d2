import { kvService, maintenanceService, ResponseHeader, Status } from '@quorate/proto';
import { expect, onTestFinished, test, vi } from 'vitest';
import { noSpaceHint } from './no-space-hint.ts';
import { FakeCluster } from './testing/fake-io.ts';

test.each([
  ['put a b', {}, 'kvctl'],
  ['put a b --endpoints 127.0.0.1:1,127.0.0.1:2', {}, 'kvctl --endpoints=127.0.0.1:1,127.0.0.1:2'],
  ['put a b', { npm_lifecycle_event: 'npx', npm_lifecycle_script: 'kvctl' }, 'npx --no -- kvctl'],
  ['put a b', { npm_lifecycle_event: 'npx', npm_lifecycle_script: 'zx' }, 'kvctl'],
  ['put a b', { ETCDCTL_ENDPOINTS: '127.0.0.1:1' }, 'kvctl --endpoints=127.0.0.1:1'],
  ['put a b', { KVCTL_ENDPOINTS: '127.0.0.1:1' }, 'KVCTL_ENDPOINTS=127.0.0.1:1 kvctl'],
])('the hint of "%s" with %o addresses the same store', async (line, env, kvctl) => {
  const { stderr } = await new FakeCluster()
    .reject(kvService.methods.put, Status.RESOURCE_EXHAUSTED, 'etcdserver: mvcc: database space exceeded')
    .run(line, { env });
  expect(stderr.match(/(?<=^ {2}).*(?= (?:get|compaction|defrag|alarm) )/gm)).toEqual(Array(4).fill(kvctl));
});

test('fills in the current revision', async () => {
  const { stderr } = await new FakeCluster()
    .reject(kvService.methods.put, Status.RESOURCE_EXHAUSTED, 'etcdserver: mvcc: database space exceeded')
    .respond(maintenanceService.methods.status, { header: ResponseHeader.create({ revision: 42 }) })
    .run('put a b');
  expect(stderr).toContain('run:\n  kvctl compaction 42 --physical\n');
  expect(stderr).toContain('again with the new revision:\n  kvctl get anything -w json');
});

test('does not blame the quota for a full disk', async () => {
  const message = 'etcdserver: mvcc: database space exceeded: the disk of the data directory is full';
  const full = new FakeCluster().reject(kvService.methods.put, Status.RESOURCE_EXHAUSTED, message);
  expect(await full.run('put a b')).toMatchObject({ code: 1, stderr: `Error: ${message}\n` });
});

test('quotes a data directory, and defragments only that store', () => {
  const hint = noSpaceHint({ dataDir: "ada's data" });
  expect(hint).toContain(String.raw`  kvctl --data-dir='ada'\''s data' alarm disarm`);
  expect(hint).toContain("data' defrag\n");
});

test('on Windows, says that the store must be stopped for defragmentation', () => {
  const platform = vi.spyOn(process, 'platform', 'get').mockReturnValue('win32');
  onTestFinished(() => platform.mockRestore());
  expect(noSpaceHint({ dataDir: 'data' })).toContain(
    '  kvctl defrag --data-dir "data"    # while the application is stopped; then restart it\n',
  );
  expect(noSpaceHint({})).toContain('stop it and run: kvctl defrag --data-dir');
});

test('names the user without any secret', () => {
  const hint = noSpaceHint({ user: 'root:secret', password: 'secret', authJwtToken: 'secret' });
  expect(hint).toContain('  kvctl --user=root alarm disarm');
  expect(hint).toContain('as a user with the root role');
  expect(hint).not.toContain('secret');
});
