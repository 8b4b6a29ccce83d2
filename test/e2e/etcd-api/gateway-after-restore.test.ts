/** Lua clients of the gateway, such as lua-resty-etcd, parse revisions as numbers, and send them through lua-cjson. */
import { rmSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { kvctl, restoreCluster } from '../../support/backup/backup-scenario.ts';
import { httpRequest } from '../../support/clients/http-request.ts';
import { calm, KvdCluster } from '../../support/servers/kvd-process.ts';

/** Encodes a positive integer as lua-cjson does, with `%.14g`. */
function cjson(number: number): string {
  return number.toPrecision(14).replace(/\.?0*(?=e)|\.0*$/, '');
}

test('encodes numbers as lua-cjson does', () => {
  const numbers = [100, 99_930_240_000_000, 129_185_333_488_006, 1e14];
  expect(numbers.map(cjson)).toEqual(['100', '99930240000000', '1.2918533348801e+14', '1e+14']);
});

test('after a restore, watches and comparisons work with revisions that lua-cjson has encoded', async () => {
  const cluster = await KvdCluster.start(1, calm);
  onTestFinished(() => cluster.close());
  const [member, endpoint] = [cluster.members[0]!, cluster.endpoints[0]!];
  const file = `${member.options.directory}.db`;
  onTestFinished(() => rmSync(file, { force: true }));
  await kvctl(['snapshot', 'save', file], endpoint);
  await member.kill('SIGKILL');
  rmSync(member.options.directory, { recursive: true });
  await restoreCluster(file, cluster);
  const post = async (path: string, body: string, lines = 1): Promise<string> =>
    (await httpRequest(endpoint, { path: `/v3/${path}`, body, lines })).text;
  const writes: { key: string; revision: number }[] = [];
  for (let i = 0; i < 20; i++) {
    const key = btoa(`routes/${i}`);
    writes.push({ key, revision: Number(JSON.parse(await post('kv/put', `{"key":"${key}"}`)).header.revision) });
  }

  // Ten consecutive revisions have every last digit.
  for (const { key, revision } of writes.slice(5, 15)) {
    const compare = `{"key":"${key}","target":"MOD","mod_revision":${cjson(revision)}}`;
    expect(JSON.parse(await post('kv/txn', `{"compare":[${compare}]}`))).toMatchObject({ succeeded: true });
    const range = `"key":"${btoa('routes/')}","range_end":"${btoa('routes0')}"`;
    const lines = await post('watch', `{"create_request":{${range},"start_revision":${cjson(revision)}}}`, 2);
    expect(JSON.parse(lines.split('\n')[1]!).result.events[0].kv).toMatchObject({ key, mod_revision: `${revision}` });
  }
});
