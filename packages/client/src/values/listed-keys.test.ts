import { expect, test, vi } from 'vitest';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { warningsOf } from '../testing/warnings.ts';
import { atomically } from './atomically.ts';

const keyOf = (...bytes: number[]): Buffer => Buffer.from([...Buffer.from('k/'), ...bytes]);
const invalidKey = {
  name: 'InvalidValueError',
  message: expect.stringMatching(/Buffer\.from\('6b2f80', 'hex'\) is not valid UTF-8.*kv\.get/),
};

/** Writes all keys at one revision. */
function clientWith(...keys: (Buffer | string)[]) {
  const cluster = new MiniCluster();
  cluster.apply(keys.map((key, i) => op.put(key, String(i))));
  return cluster.client();
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

test('every listing rejects a key that is not UTF-8', async () => {
  const client = clientWith(keyOf(0x80));
  for (const values of [client.text, client.bytes as unknown as typeof client.text]) {
    await expect(values.map('k/')).rejects.toMatchObject(invalidKey);
    for (const method of ['scan', 'keys', 'pages'] as const)
      await expect(all<unknown>(values[method]('k/'))).rejects.toMatchObject(invalidKey);
  }
  for (const options of [{}, { readOnly: true }] as const)
    await expect(atomically(client, (atomic) => atomic.text.map('k/'), options)).rejects.toMatchObject(invalidKey);
});

test('onInvalid skips such a key', async () => {
  const { text } = clientWith(keyOf(0x80), 'k/\uFFFD');
  const onInvalid = vi.fn();
  expect([...(await text.map('k/', { onInvalid }))]).toEqual([['k/\uFFFD', '1']]);
  expect(await all(text.keys('k/', { onInvalid }))).toEqual(['k/\uFFFD']);
  expect(onInvalid.mock.calls).toMatchObject([[invalidKey], [invalidKey]]);
});

test('valid keys with U+FFFD, and the keys of a binary namespace, are listed', async () => {
  const client = clientWith('k/\uFFFD', 'k/\uFFFD\uFFFD', Buffer.from([0xff, 0x61]));
  const warnings = await warningsOf(async () => {
    expect([...(await client.text.map('k/')).keys()]).toEqual(['k/\uFFFD', 'k/\uFFFD\uFFFD']);
    expect(await all(client.text.pages('k/', { limit: 1 }))).toHaveLength(2);
    (await client.text.follow('k/')).close();
    expect(await all(client.namespace(Buffer.from([0xff])).text.keys(''))).toEqual(['a']);
  });
  expect(warnings).toEqual([]);
});

test('follow reports such a key, whose deletion removes no valid key with the same text', async () => {
  const { text } = clientWith(keyOf(0x80), 'k/\uFFFD');
  const onInvalid = vi.fn();
  const map = await text.follow('k/', { onInvalid });
  await text.delete(keyOf(0x80));
  await text.put('k/last', '2');
  await vi.waitFor(() => expect(Object.fromEntries(map)).toEqual({ 'k/\uFFFD': '1', 'k/last': '2' }));
  map.close();
  expect(onInvalid.mock.calls).toMatchObject([[invalidKey]]);
});

test('a watch reports and skips the changes of such a key', async () => {
  const { text } = clientWith(keyOf(0x80));
  const onInvalid = vi.fn();
  const watcher = text.watch('k/', { onInvalid });
  await watcher.created;
  await text.put(keyOf(0x80), '1');
  await text.delete(keyOf(0x80));
  await text.put('k/last', '2');
  expect((await watcher.next()).value).toMatchObject({ key: 'k/last' });
  watcher.cancel();
  expect(onInvalid.mock.calls).toMatchObject([[invalidKey], [invalidKey]]);
});

test('exact watches and follows any key', async () => {
  const { text } = clientWith(keyOf(0x80));
  const map = await text.follow(keyOf(0x80), { exact: true });
  const watcher = text.watch(keyOf(0x80), { exact: true });
  await watcher.created;
  expect([...map.values()]).toEqual(['0']);
  await text.delete(keyOf(0x80));
  expect(await watcher.next()).toMatchObject({ done: false, value: { value: undefined } });
  await vi.waitFor(() => expect(map.size).toBe(0));
  map.close();
  watcher.cancel();
});
