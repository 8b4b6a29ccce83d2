import { services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { serviceHandlers, splitPath, unknownMethodText } from './service-table.ts';

test('takes the path, type and codecs of each method from the service table', () => {
  const [watch] = serviceHandlers(services.watch, { watch: () => {} });
  expect(watch).toMatchObject({
    kind: 'bidi',
    path: '/etcdserverpb.Watch/Watch',
    request: services.watch.methods.watch.request,
    response: services.watch.methods.watch.response,
  });
  const kinds = serviceHandlers(services.maintenance, { status: () => {}, snapshot: () => {} });
  expect(kinds.map(({ kind, path }) => [kind, path])).toEqual([
    ['unary', '/etcdserverpb.Maintenance/Status'],
    ['serverStream', '/etcdserverpb.Maintenance/Snapshot'],
  ]);
});

test('omits methods without a handler', () => {
  const methods = serviceHandlers(services.kv, { put: () => {} });
  expect(methods.map(({ path }) => path)).toEqual(['/etcdserverpb.KV/Put']);
});

test('splits paths at the last slash', () => {
  expect(splitPath('/a.B/C')).toEqual({ service: 'a.B', method: 'C' });
  expect(splitPath('/a/b/C')).toEqual({ service: 'a/b', method: 'C' });
  expect(splitPath('/C')).toBeUndefined();
  expect(splitPath('')).toBeUndefined();
});

test('reports unknown paths with the messages of grpc-go', () => {
  const known = new Set(['a.B']);
  expect(unknownMethodText('/a.B/C', known)).toBe('unknown method C for service a.B');
  expect(unknownMethodText('/x.Y/C', known)).toBe('unknown service x.Y');
  expect(unknownMethodText('nonsense', known)).toBe('malformed method name: "nonsense"');
});
