/** Tests the size of a listing's pages, and a compacted scan, on real etcd. */
import { Client, KvError } from 'quorate';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';

const valueBytes = 1_200_000;

describe.each(etcdsToCompare())('etcd $version', needsEtcd, (installation) => {
  let etcd: EtcdProcess;
  let client: Client;

  beforeAll(async () => {
    etcd = await EtcdProcess.start({ installation });
    client = new Client({ endpoints: [etcd.endpoint] });
  }, 60_000);

  afterAll(() => {
    client?.close();
    etcd?.stop();
  });

  test('a scan receives no page above 64 MiB', async () => {
    const keys = Array.from({ length: 60 }, (_, i) => `large/${100 + i}`);
    await client.bytes.putAll(keys.map((key) => [key, Buffer.alloc(valueBytes)]));
    const get = vi.spyOn(client.kv, 'get');
    const scanned: string[] = [];
    for await (const [key] of client.bytes.scan('large/', { reverse: true })) scanned.push(key);
    expect(scanned).toEqual(keys.toReversed());
    const pageSizes = get.mock.settledResults.map(({ value }) => value?.kvs?.length ?? 0);
    get.mockRestore();
    expect(Math.max(...pageSizes) * valueBytes).toBeLessThan(64 * 2 ** 20);
  });

  test.each([
    [false, 'k/1', ['k/2', 'k/3']],
    [true, 'k/3', ['k/2', 'k/1']],
  ])('a compacted scan with reverse: %s continues after %s', async (reverse, after, rest) => {
    const { text } = client.namespace('app/');
    await text.putAll(['k/1', 'k/2', 'k/3'].map((key) => [key, '']));
    const scan = text.scan('k/', { reverse, pageKeys: 1 });
    await scan.next();
    await client.kv.compact((await text.save('k/2', 'changed'))!);
    const error = await scan.next().catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(KvError);
    expect(error).toMatchObject({ code: 'compacted', message: expect.stringContaining(`after: '${after}'`) });
    expect([...(await text.map('k/', { reverse, after })).keys()]).toEqual(rest);
  });

  test.each([false, true])(
    'a scan with reverse: %s survives compactions of the keys that it has read',
    async (reverse) => {
      const { text } = client.namespace('migrated/');
      const keys = ['k/1', 'k/2', 'k/3', 'k/4', 'k/5'];
      await text.putAll(keys.map((key) => [key, 'old']));
      const scanned: [string, string][] = [];
      for await (const entry of text.scan('k/', { reverse, pageKeys: 2 })) {
        scanned.push(entry);
        await client.kv.compact((await text.save(entry[0], 'new'))!);
      }
      expect(scanned).toEqual((reverse ? keys.toReversed() : keys).map((key) => [key, 'old']));
    },
  );
});
