import { silentLogger } from '@quorate/base';
import { DowngradeInfo, type InternalRaftRequest, ResponseHeader } from '@quorate/proto';
import { expect, test } from 'vitest';
import { DowngradeServer, type DowngradeServerOptions } from './downgrade-server.ts';

/** Sets up a server for a cluster at version 3.6 and records its proposals. */
function open() {
  const proposed: (string | undefined)[] = [];
  const members = { clusterVersion: '3.6.0', downgrade: DowngradeInfo.create() };
  const state = { members, store: { currentRevision: 4 } } as ReturnType<DowngradeServerOptions['state']>;
  const server = new DowngradeServer({
    headers: { header: (revision) => ResponseHeader.create({ revision }) },
    logger: silentLogger,
    reads: { confirm: (done) => done(undefined) },
    state: () => state,
    propose: async ({ downgradeInfoSet }: InternalRaftRequest) => {
      proposed.push(downgradeInfoSet?.targetVersion);
      return { response: Buffer.alloc(0), revision: 4, physical: undefined };
    },
  });
  return { server, proposed };
}

test('only ENABLE proposes a change, and an unknown action is rejected before the version is parsed', async () => {
  const { server, proposed } = open();
  expect(await server.downgrade({ action: 0, version: '3.5' })).toMatchObject({ version: '3.6' });
  expect(await server.downgrade({ action: 2, version: '' })).toMatchObject({ version: '3.6' });
  expect(proposed).toEqual([]);
  expect(await server.downgrade({ action: 1, version: '3.5' })).toMatchObject({ version: '3.6' });
  expect(proposed).toEqual(['3.5.0']);
  for (const action of [3, -1]) {
    await expect(server.downgrade({ action, version: 'x' })).rejects.toThrow('etcdserver: unknown method');
  }
});
