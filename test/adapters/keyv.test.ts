/**
 * Sends random calls through Keyv, once to its default store and once to two replicas of
 * `KeyvStore`. Its doc comment lists the intended differences.
 */
import { fuzz, fuzzing } from '@quorate/base/testing';
import { KeyvStore } from '@quorate/recipes/keyv';
import fc from 'fast-check';
import Keyv, { type KeyvOptions } from 'keyv';
import { Keyv as Keyv6 } from 'keyv-6';
import { expect, test } from 'vitest';
import { TimedCluster, useFakeDate } from './timed-cluster.ts';

useFakeDate();

const key = fc.constantFrom('a', 'b:1', 'ü/~');
const keys = fc.uniqueArray(key, { minLength: 1 });
const value = fc.constantFrom<unknown>('text', ':text', '', 0, null, { list: [1] }, Buffer.of(0, 255));
const ttl = fc.constantFrom(
  undefined,
  0,
  1,
  1_500,
  60_000,
  -1,
  1e13,
  Number.MAX_SAFE_INTEGER,
  Number.POSITIVE_INFINITY,
);
const entry = fc.record({ key, value, ttl });
const call = fc.oneof(
  { weight: 4, arbitrary: fc.record({ method: fc.constant('set' as const), entry }) },
  fc.record({
    method: fc.constant('setMany' as const),
    entries: fc.uniqueArray(entry, { selector: ({ key }) => key }),
  }),
  fc.record({ method: fc.constantFrom('get', 'has', 'delete'), key }),
  fc.record({ method: fc.constantFrom('getMany', 'getManyRaw', 'hasMany', 'deleteMany'), keys }),
  fc.record({ method: fc.constantFrom('clear', 'iterator') }),
);
const step = fc.record({
  waitMs: fc.constantFrom(0, 0, 1, 1_499, 2_000, 60_000),
  replica: fc.nat(1),
  namespace: fc.nat(1),
  call,
});
const settings = fc.record({ useKeyPrefix: fc.boolean(), ttl: fc.constantFrom(0, 2_000) });

type Call = typeof call extends fc.Arbitrary<infer Value> ? Value : never;

/** These calls are the same in both versions. Keyv 6 ignores `useKeyPrefix`. */
const versions: [version: number, create: (options: KeyvOptions) => Keyv][] = [
  [5, (options) => new Keyv(options)],
  [6, (options) => new Keyv6(options as object) as unknown as Keyv],
];

test.for(versions)('Keyv %i: KeyvStore behaves like the default store', fuzzing, async ([, create]) => {
  const cases = fc.tuple(fc.tuple(settings, settings), fc.array(step, { maxLength: 30, size: 'max' }));
  await fuzz(cases, 60, async ([namespaces, steps]) => {
    const cluster = new TimedCluster();
    const open = (store: () => KeyvOptions['store']): Keyv[] =>
      namespaces.map((options, i) => create({ ...options, namespace: `space-${i}`, store: store() }));
    const reference = open(() => new Map());
    const replicas = [cluster.client(), cluster.client()].map((db) => open(() => new KeyvStore(db)));
    const compare = async (replica: number, namespace: number, one: Call): Promise<void> => {
      const expected = await send(reference[namespace]!, one);
      expect(await send(replicas[replica]![namespace]!, one)).toEqual(expected);
    };
    for (const { waitMs, replica, namespace, call } of steps) {
      cluster.wait(waitMs);
      await compare(replica, namespace, call);
    }
    for (const namespace of [0, 1]) await compare(0, namespace, { method: 'iterator' });
  });
});

async function send(keyv: Keyv, call: Call): Promise<unknown> {
  if (call.method === 'set') return keyv.set(call.entry.key, call.entry.value, call.entry.ttl);
  if (call.method === 'setMany') return keyv.setMany(call.entries as Parameters<Keyv['setMany']>[0]);
  if (call.method === 'clear') return keyv.clear();
  if ('key' in call || 'keys' in call) {
    const target = 'key' in call ? call.key : call.keys;
    // The default store keeps an expired entry until it is read, and `delete` counts it.
    if (call.method.startsWith('delete')) await keyv.getMany([target].flat());
    return Reflect.apply(keyv[call.method], keyv, [target]);
  }
  const entries = new Map<string, unknown>();
  for await (const [name, stored] of keyv.iterator!(keyv.namespace)) entries.set(name, stored);
  return entries;
}
