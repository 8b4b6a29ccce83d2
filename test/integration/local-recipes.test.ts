/** The reads of recipes in the member's own thread need no request. */
import { silentLogger } from '@quorate/base';
import { open } from '@quorate/quorate';
import { Collection } from '@quorate/recipes/collection';
import { expect, test } from 'vitest';

test('a collection in a namespace reads through the local store', async () => {
  await using db = await open({ inMemory: true, logger: silentLogger, listenClientUrls: ['http://127.0.0.1:0'] });
  const options = { unique: ['email'], indexes: ['team'] } as const;
  const users = new Collection<{ email: string; team: string }>(db.namespace('é/'), 'users', options);
  const ann = { email: 'ann@example.com', team: 'équipe' };
  await users.put('änn', ann);
  /** Returns the reads that the member has handled, and how many of them needed no request. */
  const counts = async (): Promise<number[]> => {
    const lines = (await (await fetch(`http://127.0.0.1:${db.clientPorts[0]}/metrics`)).text()).split('\n');
    const sum = (series: RegExp): number =>
      lines.filter((line) => series.test(line)).reduce((total, line) => total + Number(line.split(' ').at(-1)), 0);
    return [sum(/^grpc_server_started_total.*"(Range|Txn)"/), sum(/^quorate_local_store_reads_total.*"served"/)];
  };
  const before = await counts();
  expect(await users.get('änn')).toEqual(ann);
  expect(await users.getMany(['änn', 'bob'])).toEqual([ann, undefined]);
  expect(await users.find({ email: ann.email })).toEqual(['änn', ann]);
  expect([...(await users.map({ team: ann.team }))]).toEqual([['änn', ann]]);
  expect((await counts()).map((count, i) => count - before[i]!)).toEqual([6, 6]);
});
