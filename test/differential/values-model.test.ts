/** The typed API behaves like a sorted map on real etcd, also for a user who may read only one prefix. */
import { scaled } from '@quorate/base/testing';
import { Client } from '@quorate/client';
import { addPrefixReader, checkValuesModel, modelTxnOps } from '@quorate/quorate/values-model';
import { onTestFinished, test } from 'vitest';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../support/servers/etcd-process.ts';

test.for(etcdsToCompare())('etcd $version', needsEtcd, async (installation) => {
  const flags = ['--bcrypt-cost', '4', '--max-txn-ops', String(modelTxnOps)];
  const etcd = await EtcdProcess.start({ installation, flags });
  onTestFinished(() => etcd.stop());
  const root = new Client({ endpoints: [etcd.endpoint], username: 'root', password: 'secret' });
  onTestFinished(() => root.close());
  const reader = await addPrefixReader(root.auth, etcd.endpoint);
  onTestFinished(() => reader.close());
  await checkValuesModel(root, scaled(30), reader);
});
