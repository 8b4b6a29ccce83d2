import { MiniCluster } from '@quorate/client/testing';
import { expect, test } from 'vitest';
import { followChanges } from './changes.ts';

async function setUp() {
  const cluster = new MiniCluster();
  const seen: string[] = [];
  void followChanges(cluster.client(), 'p/', new AbortController().signal, {
    begin: () => seen.push('begin'),
    change: ({ kv }) => seen.push(String(kv.key)),
  });
  await cluster.clock.run(0);
  return { cluster, seen };
}

test('resumes without a gap after a member keeps the stream open but sends nothing', async () => {
  const { cluster, seen } = await setUp();
  cluster.put('p/1', '');
  const [silent] = cluster.watches.streams;
  silent!.send = () => {};
  cluster.put('p/2', '');
  await cluster.clock.run(15_000);
  expect(seen).toEqual(['begin', 'p/1', 'p/2']);
});

test('begins again when the changes that it missed were compacted', async () => {
  const { cluster, seen } = await setUp();
  const [silent] = cluster.watches.streams;
  silent!.send = () => {};
  cluster.put('p/1', '');
  cluster.put('p/2', '');
  cluster.compact();
  await cluster.clock.run(15_000);
  cluster.put('p/3', '');
  await cluster.clock.run(0);
  expect(seen).toEqual(['begin', 'begin', 'p/3']);
});
