import { type AnyMethod, KeyValue, PutResponse, type ServiceInfo, SnapshotResponse, services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { Prefix, translationOf } from './prefixing.ts';

const methodsOf = (service: ServiceInfo): AnyMethod[] => Object.values(service.methods);
const { put } = services.kv.methods;

test('translates every method that contains keys', () => {
  for (const method of [services.kv, services.watch, services.lease].flatMap(methodsOf)) translationOf(method);
});

test('rejects a method that cannot be translated, so that it cannot escape the namespace', () => {
  expect(() => translationOf(services.lock.methods.lock)).toThrow('a namespace does not offer /v3lockpb.Lock/Lock');
  const unclear = { ...put, response: SnapshotResponse } as AnyMethod;
  const message = 'a namespace does not know whether etcdserverpb.SnapshotResponse.blob is a key';
  for (let i = 0; i < 2; i += 1) expect(() => translationOf(unclear)).toThrow(message);
});

test('namespaced responses can be serialized as JSON', () => {
  const prevKv = KeyValue.create({ key: Buffer.from('ns/k'), lease: 2n ** 63n });
  const response = translationOf(put).response(new Prefix(Buffer.from('ns/')), PutResponse.create({ prevKv }));
  expect(JSON.stringify(response)).toContain('"lease":"9223372036854775808"');
});
