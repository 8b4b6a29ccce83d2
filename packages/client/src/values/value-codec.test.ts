import { expect, test } from 'vitest';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { atomically } from './atomically.ts';

test('every JSON write rejects a value that would lose its content, and keeps the stored one', async () => {
  const client = new MiniCluster().client();
  const { json } = client;
  const value = { balance: Number.NaN };
  await json.put('k', 100);
  const writes = [
    () => json.put('k', value),
    () => json.putAll([['k', value]]),
    () => json.create('new', value),
    () => json.update('k', () => value),
    () => atomically(client, (atomic) => atomic.json.put('k', value)),
  ];
  for (const write of writes) await expect(write()).rejects.toThrow('cannot encode value.balance as JSON');
  expect(await json.map('')).toEqual(new Map([['k', 100]]));
});

test.for(['text', 'json'] as const)('%s rejects bytes that are not UTF-8, and keeps them', async (format) => {
  const client = new MiniCluster().client();
  const values = client[format] as typeof client.text;
  const latin1 = Buffer.from('"Zoë"', 'latin1');
  await client.bytes.put('k', latin1);
  const reads = [
    () => values.get('k'),
    () => values.map('k'),
    () => values.update('k', (name = '') => name),
    () => atomically(client, (atomic) => (atomic[format] as typeof atomic.text).map('k')),
  ];
  const error = { name: 'InvalidValueError', key: 'k', message: expect.stringContaining('not valid UTF-8') };
  for (const read of reads) await expect(read()).rejects.toMatchObject(error);
  expect(await client.bytes.get('k')).toEqual(latin1);
});

test('text rejects an unpaired surrogate, which json keeps', async () => {
  const { text, json } = new MiniCluster().client();
  const half = '😀'.slice(0, 1);
  await text.put('k', '😀');
  await expect(text.put('k', half)).rejects.toThrow('unpaired surrogate');
  await expect(text.update('k', () => half)).rejects.toThrow('unpaired surrogate');
  await json.put('j', half);
  expect([await text.get('k'), await json.get('j')]).toEqual(['😀', half]);
});

test('text keeps U+FFFD and a byte order mark, and json skips the mark', async () => {
  const { text, json } = new MiniCluster().client();
  await text.put('k', '\uFEFF"\uFFFD"');
  expect([await text.get('k'), await json.get('k')]).toEqual(['\uFEFF"\uFFFD"', '\uFFFD']);
});

test('putAll stops waiting for its generator on an abort, and writes no later entry', async () => {
  const cluster = new MiniCluster();
  const controller = new AbortController();
  let resume = (): void => {};
  async function* entries(): AsyncGenerator<[string, number]> {
    yield ['a', 1];
    await new Promise<void>((resolve) => (resume = resolve));
    yield ['b', 2];
  }
  const writing = cluster.client().json.putAll(entries(), { signal: controller.signal });
  await cluster.clock.run(10);
  controller.abort(new Error('stopped'));
  await expect(writing).rejects.toThrow('stopped');
  resume();
  await cluster.clock.run(10);
  expect(cluster.state).toEqual({ a: '1' });
});
