import { expect, test, vi } from 'vitest';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { warningsOf } from '../testing/warnings.ts';
import { atomically } from './atomically.ts';

const keyOf = (...bytes: number[]): Buffer => Buffer.from([...Buffer.from('k/'), ...bytes]);
const collision = /decodes to the same UTF-8 text as another key.*toString\('hex'\).*kv\.get/;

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

test.for([
  ['two binary keys', [keyOf(0x80), keyOf(0x80, 0x41), keyOf(0x81)]],
  ['a binary key and a valid one', [keyOf(0x80), keyOf(0x80, 0x41), 'k/\uFFFD']],
] as const)('a Map rejects %s with the same text', async ([, keys]) => {
  const client = clientWith(...keys);
  const { text } = client;
  await warningsOf(async () => {
    for (const reverse of [false, true]) {
      await expect(text.map('k/', { reverse })).rejects.toThrow(collision);
      await expect(text.map('k/', { reverse, pageKeys: 1 })).rejects.toThrow(collision);
      await expect(all(text.pages('k/', { reverse }))).rejects.toThrow(collision);
      expect(await all(text.pages('k/', { reverse, limit: 1 }))).toHaveLength(3);
    }
    for (const options of [{}, { readOnly: true }] as const)
      await expect(atomically(client, (atomic) => atomic.text.map('k/'), options)).rejects.toThrow(collision);
    await expect(text.follow('k/')).rejects.toThrow(collision);
    expect([(await all(text.scan('k/'))).length, (await all(text.keys('k/'))).length]).toEqual([3, 3]);
  });
});

test.for(['scan', 'keys', 'pages', 'map', 'follow'] as const)('%s warns once about binary keys', async (method) => {
  const { text } = clientWith(keyOf(0x80, 1), keyOf(0x80, 2));
  const warnings = await warningsOf(async () => {
    if (method === 'map') expect((await text.map('k/')).size).toBe(2);
    else if (method === 'follow') (await text.follow('k/')).close();
    else await all<unknown>(text[method]('k/'));
  });
  expect(warnings).toEqual([expect.stringMatching(/Buffer\.from\('6b2f8001', 'hex'\) is not valid UTF-8.*kv\.get/)]);
});

test('valid keys with U+FFFD, and the keys of a binary namespace, cause no warning', async () => {
  const client = clientWith('k/\uFFFD', 'k/\uFFFD\uFFFD', Buffer.from([0xff, 0x61]));
  const warnings = await warningsOf(async () => {
    expect([...(await client.text.map('k/')).keys()]).toEqual(['k/\uFFFD', 'k/\uFFFD\uFFFD']);
    expect(await all(client.text.pages('k/', { limit: 1 }))).toHaveLength(2);
    (await client.text.follow('k/')).close();
    expect(await all(client.namespace(Buffer.from([0xff])).text.keys(''))).toEqual(['a']);
  });
  expect(warnings).toEqual([]);
});

test('a key whose value is skipped collides with nothing', async () => {
  const client = clientWith(keyOf(0x80));
  await client.text.put(keyOf(0x81), '{');
  await warningsOf(async () => expect((await client.json.map('k/', { onInvalid() {} })).size).toBe(1));
});

test.for([
  ['before', ['{', '{', '1']],
  ['after', ['1', '{', '{']],
] as const)('follow ignores the keys that it skips %s a valid one with their text', async ([, values]) => {
  const cluster = new MiniCluster();
  const keys = values.map((_, i) => keyOf(0x80 + i));
  cluster.apply(values.map((value, i) => op.put(keys[i]!, value)));
  const onInvalid = vi.fn();
  await warningsOf(async () => {
    const map = await cluster.client().json.follow('k/', { onInvalid });
    expect([...map]).toEqual([['k/\uFFFD', 1]]);
    cluster.apply([op.delete(keys[1]!), op.put(keyOf(0x90), '{')]);
    await cluster.clock.run(10);
    expect([...map]).toEqual([['k/\uFFFD', 1]]);
    cluster.apply([op.delete(keys[values.indexOf('1')]!)]);
    await cluster.clock.run(10);
    expect(map.size).toBe(0);
    map.close();
  });
  expect(onInvalid.mock.calls.map(([error]) => error.name)).toEqual(Array(3).fill('InvalidValueError'));
});

test('a followed map reports a later collision, but not a rewritten or replaced key', async () => {
  const { text } = clientWith(keyOf(0x80));
  const onInvalid = vi.fn();
  await warningsOf(async () => {
    const map = await text.follow('k/', { onInvalid });
    await text.put(keyOf(0x80), 'rewritten');
    await text.delete(keyOf(0x80));
    await text.put(keyOf(0x81), 'replaced');
    await text.put(keyOf(0x82), 'collides');
    await vi.waitFor(() => expect(map.get('k/\uFFFD')).toBe('collides'));
    map.close();
  });
  expect(onInvalid.mock.calls.map(([error]) => error.message)).toEqual([expect.stringContaining('6b2f82')]);
});
