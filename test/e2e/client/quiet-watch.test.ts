/** Tests which versions of etcd keep a quiet watch ahead of compaction, and that none makes it lose events. */
import { Client, CompactedError, TestClock } from 'quorate';
import { describe, expect, onTestFinished, test } from 'vitest';
import { CuttableProxy } from '../../support/network/cuttable-proxy.ts';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../../support/servers/etcd-process.ts';

describe.each(etcdsToCompare())('etcd $version', needsEtcd, (installation) => {
  test('a quiet watch resumes after a compaction, unless progress responses can overtake events', async () => {
    const etcd = await EtcdProcess.start({ installation });
    const proxy = await CuttableProxy.to(etcd.endpoint);
    const clock = new TestClock();
    const client = new Client({ endpoints: [proxy.endpoint], clock });
    const writer = new Client({ endpoints: [etcd.endpoint] });
    onTestFinished(() => {
      for (const resource of [client, writer, proxy]) resource.close();
      etcd.stop();
    });
    const quiet = client.watch('quiet');
    await quiet.created;
    await writer.kv.put('other', '1');
    await writer.kv.compact((await writer.kv.put('other', '2')).header.revision);
    await clock.advance(31_000);
    // An event of a later watch follows the progress response on the stream.
    const marker = client.watch('marker');
    await marker.created;
    await writer.kv.put('marker', '');
    await marker.next();

    proxy.reconnect();
    const { header } = await writer.kv.put('quiet', '');

    const sendsEarlyProgress = /^3\.(4\.(1?\d|2[0-4])|5\.[0-7])$/.test(installation.version);
    if (sendsEarlyProgress) await expect(quiet.next()).rejects.toThrow(CompactedError);
    else expect((await quiet.next()).value).toMatchObject({ events: [{ kv: { modRevision: header.revision } }] });
  });
});
