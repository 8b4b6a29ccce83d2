import { expect, test } from 'vitest';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { valuesOnlyHeader } from './values-only.ts';

test('marks the reads that ignore the revision, with or without options', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  await client.text.get('k');
  await client.namespace('n/').text.get('k', { timeoutMs: 500 });
  await client.text.entry('k');
  const marked = cluster.network.seen.map(({ attempt }) => valuesOnlyHeader in attempt.metadata);
  expect(marked).toEqual([true, true, false]);
});
