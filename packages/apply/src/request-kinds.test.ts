import { type AnyMethod, InternalRaftRequest, type ServiceInfo, services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { kindOf, type RequestKind } from './request-kinds.ts';

interface Logged {
  /** The field of InternalRaftRequest. */
  readonly field: string;
  readonly kind: RequestKind;
  readonly method: AnyMethod;
}

/** Client requests that are proposed unchanged, each with its RPC method. */
const logged: readonly Logged[] = Object.values<ServiceInfo>(services)
  .flatMap((service) => Object.values(service.methods))
  .flatMap((method) => {
    const field = InternalRaftRequest.fields.find(({ message }) => message?.() === method.request);
    if (field === undefined) return [];
    const kind = kindOf(InternalRaftRequest.create({ [field.property]: method.request.create() }));
    return [{ field: field.property, kind: kind!, method }];
  });

test('requests authorized by key are rechecked at apply time', () => {
  const byKeys: readonly AnyMethod['access'][] = ['readers', 'writers', 'readersAndWriters'];
  const askedOnce = logged.filter(
    ({ kind, method }) => byKeys.includes(method.access) && kind.authorizeOnApply !== 'propose',
  );
  expect(askedOnce.map(({ field }) => field)).toEqual([]);
  expect(logged.map(({ field }) => field)).toContain('put');
});

test('key and lease requests declare touchesData, so the CORRUPT alarm rejects them', () => {
  const aboutData = logged.filter(({ method }) => method.hasKeys || /\.(KV|Lease)\//.test(method.path));
  expect(aboutData.filter(({ kind }) => !kind.touchesData).map(({ field }) => field)).toEqual([]);
  expect(aboutData.map(({ field }) => field)).toContain('compaction');
});

test('only requests that add no data have zero quota cost', () => {
  const free = logged.filter(({ field, kind, method }) => {
    const request = InternalRaftRequest.create({ [field]: method.request.create() });
    return kind.touchesData && kind.cost(request) === 0;
  });
  // An empty transaction adds nothing, either.
  const fields = new Set(free.map(({ field }) => field));
  expect([...fields].sort()).toEqual(['compaction', 'deleteRange', 'leaseRevoke', 'range', 'txn']);
});
