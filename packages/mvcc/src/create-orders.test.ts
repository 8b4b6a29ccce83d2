import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { CreateOrders, keysMin } from './create-orders.ts';
import { TreeIndex } from './index/tree-index.ts';
import { none } from './index/version-table.ts';
import type { Change, CreateOrderQuery } from './types.ts';

const record = (id: number): Buffer => Buffer.from(String(id));

/** An index with one open transaction, and `keyCount` keys under `q/` in reverse key order. */
function setUp(keyCount: number) {
  const index = new TreeIndex();
  const orders = new CreateOrders(index);
  let committed = 1;
  let changes: Change[] = [];
  const write = (type: Change['type'], key: string): void => {
    const [modRevision, sub] = [committed + 1, changes.length];
    if (type === 'delete' && index.find(key, modRevision) === none) return;
    index[type === 'put' ? 'put' : 'tombstone'](key, modRevision, sub);
    changes.push({ type, key, modRevision, sub, record: Buffer.alloc(0) });
  };
  const commit = (): void => {
    if (changes.length > 0) committed++;
    orders.update(changes);
    changes = [];
  };
  const revision = (): number => committed + Math.sign(changes.length);
  const read = (query: CreateOrderQuery) => orders.read(query, { revision: revision(), changes, record }, committed);
  const scan = ({ key, end, descending, limit, maxCreateRevision }: CreateOrderQuery) => {
    const all: number[] = [];
    index.ascend({ from: key, to: end === '\0' ? undefined : end, at: revision() }, (id) => all.push(id) > 0);
    const created = (id: number): number => index.versions.created(id);
    const matches = all.filter((id) => created(id) <= maxCreateRevision);
    matches.sort((a, b) => (descending ? -1 : 1) * (created(a) - created(b)));
    return { rows: matches.slice(0, limit).map(record), count: all.length, more: matches.length > limit };
  };
  for (let i = keyCount; i > 0; i--) {
    write('put', `q/${i}`);
    commit();
  }
  return { index, orders, write, commit, read, scan };
}

const oldest = { key: 'q/', end: 'q0', descending: false, limit: 1, maxCreateRevision: Number.POSITIVE_INFINITY };

test('returns what a scan returns, inside and outside of transactions', () => {
  const key = fc.oneof(
    fc.constantFrom('p', 'r', 'q/1', 'q/new'),
    fc.nat(70).map((i) => `q/${i}`),
  );
  const query = fc.record({
    key: fc.constant('q/'),
    end: fc.constantFrom('q0', '\0'),
    descending: fc.boolean(),
    limit: fc.integer({ min: 1, max: 4 }),
    maxCreateRevision: fc.oneof(fc.nat(90), fc.constant(Number.POSITIVE_INFINITY)),
  });
  const step = fc.oneof(
    fc.tuple(fc.constantFrom('put' as const, 'delete' as const), key),
    fc.constant('commit'),
    query,
  );
  fc.assert(
    fc.property(fc.array(step, { maxLength: 120, size: 'max' }), (steps) => {
      const { write, commit, read, scan } = setUp(2 * keysMin);
      for (const each of steps) {
        if (typeof each === 'string') commit();
        else if (Array.isArray(each)) write(...each);
        else expect(read(each)).toEqual(scan(each));
      }
    }),
  );
});

test('scans a queue once while contenders come and go', () => {
  const { index, write, commit, read } = setUp(500);
  const ascend = vi.spyOn(index, 'ascend');
  for (let i = 500; i > 0; i--) {
    expect(read(oldest)?.rows).toEqual([record(index.find(`q/${i}`, Number.MAX_SAFE_INTEGER))]);
    write('delete', `q/${i}`);
    write('put', `q/new${i}`);
    commit();
  }
  expect(ascend).toHaveBeenCalledTimes(1);
});

test('drops a range that is written but no longer read', () => {
  const { index, write, commit, read, scan } = setUp(keysMin);
  read(oldest);
  for (let i = 0; i < 3_000; i++) write('put', `q/new${i}`);
  commit();
  const ascend = vi.spyOn(index, 'ascend');
  const result = read(oldest);
  expect([ascend.mock.calls.length, result]).toEqual([1, scan(oldest)]);
});

test('declines old revisions, short ranges and keys that exceed its memory', () => {
  const { orders, write, commit, read } = setUp(keysMin);
  expect(orders.read(oldest, { revision: keysMin, record }, keysMin + 1)).toBeUndefined();
  expect(read({ ...oldest, key: 'q/2' })).toBeUndefined();
  expect(read(oldest)).toBeDefined();
  for (let i = 0; i < 9; i++) write('put', `q/${i}`.padEnd(1_000_000, 'x'));
  commit();
  expect(read(oldest)).toBeUndefined();
});
