/** The typed API behaves like a sorted map on real etcd, also for a user who may read only one prefix. */
import { scaled } from '@quorate/base/testing';
import { addPrefixReader, checkValuesModel, modelTxnOps } from '@quorate/client/testing';
import { Client } from 'quorate/client';
import { onTestFinished, test } from 'vitest';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../support/servers/etcd-process.ts';

test.for(etcdsToCompare())('etcd $version', needsEtcd, async (installation) => {
  const flags = ['--bcrypt-cost', '4', '--max-txn-ops', String(modelTxnOps)];
  const etcd = await EtcdProcess.start({ installation, flags });
  onTestFinished(() => etcd.stop());
  const connect = (username: string) => {
    const client = new Client({ endpoints: [etcd.endpoint], username, password: 'secret' });
    onTestFinished(() => client.close());
    // The published package declares its own copies of the classes that the model takes.
    return client as never;
  };
  const [root, reader] = [connect('root'), connect('reader')];
  await addPrefixReader(root, reader);
  await checkValuesModel(root, scaled(30), reader);
});
