/** Many unit tests rely on `MiniCluster`, so it must follow the same model as a real store. */
import { scaled } from '@quorate/base/testing';
import { onTestFinished, test } from 'vitest';
import { MiniCluster } from './mini-cluster.ts';
import { checkValuesModel } from './values-model.ts';

test('the typed API behaves like a sorted map', async () => {
  const client = new MiniCluster().client();
  onTestFinished(() => client.close());
  await checkValuesModel(client, scaled(20));
});
