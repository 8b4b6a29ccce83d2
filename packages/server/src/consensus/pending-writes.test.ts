/** Which unapplied entries affect the read of a key. */
import { Entry, EntryType, InternalRaftRequest } from '@quorate/proto';
import { expect, test } from 'vitest';
import { PendingWrites } from './pending-writes.ts';

const keys = ['a', 'b', 'c', 'leased'];

/** Builds an entry from the fields of a request. Nested messages get their default values. */
function entryOf(kind: keyof InternalRaftRequest, fields: object): Entry {
  const codec = InternalRaftRequest.fields.find(({ property }) => property === kind)!.message!();
  return Entry.create({
    data: InternalRaftRequest.encode(InternalRaftRequest.create({ [kind]: codec.create(fields) })),
  });
}

const put = (key: string): Entry => entryOf('put', { key: Buffer.from(key) });
const remove = (key: string, end = ''): Entry =>
  entryOf('deleteRange', { key: Buffer.from(key), rangeEnd: Buffer.from(end) });

function logOf(log: Entry[]) {
  const entries = (lo: number, hi: number) => log.slice(lo - 1, hi - 1).map((one, i) => ({ ...one, index: lo + i }));
  const rawNode = { term: 1, entries };
  const state = { appliedIndex: 0, leaseOf: (key: string) => (key === 'leased' ? 7n : 0n) };
  const pending = new PendingWrites({ rawNode, state });
  const affectsRange = (from: string, to: string | undefined): boolean => pending.affect({ from, to }, log.length);
  return { rawNode, state, affectsRange, affected: () => keys.filter((key) => pending.affect([key], log.length)) };
}

test.each([
  ['a put', put('b'), ['b']],
  ['a delete', remove('b'), ['b']],
  ['a range delete', remove('a', 'c'), ['a', 'b']],
  ['an unbounded range delete', remove('b', '\0'), ['b', 'c', 'leased']],
  ['a revocation', entryOf('leaseRevoke', { id: 7n }), ['leased']],
  ['the revocation of another lease', entryOf('leaseRevoke', { id: 8n }), []],
  ['a lease grant', entryOf('leaseGrant', { id: 8n }), []],
  ['an empty entry', Entry.create(), []],
  ['a permission change', entryOf('authRoleDelete', { role: 'r' }), keys],
  ['a change of attributes', entryOf('memberAttributesSet', { memberId: 1n }), keys],
  ['a configuration change', Entry.create({ type: EntryType.ENTRY_CONF_CHANGE }), keys],
  ['a corrupt entry', Entry.create({ data: Buffer.from([0x22, 0x7f]) }), keys],
])('finds the keys that %s affects, until it is applied', (_, entry, expected) => {
  const { state, affected } = logOf([entry, put('other')]);
  expect(affected()).toEqual(expected);
  state.appliedIndex = 1;
  expect(affected()).toEqual([]);
});

test.each([
  ['a put', put('b'), [false, true, false]],
  ['a range delete', remove('b', 'c'), [false, true, false]],
  ['a range delete around a range', remove('a1', 'd'), [true, true, true]],
  ['an unbounded range delete', remove('x', '\0'), [false, false, true]],
  ['a revocation', entryOf('leaseRevoke', { id: 8n }), [true, true, true]],
  ['a permission change', entryOf('authRoleDelete', { role: 'r' }), [true, true, true]],
])('finds the ranges that %s affects, until it is applied', (_, entry, expected) => {
  const { state, affectsRange } = logOf([entry, put('0')]);
  const affected = () => [affectsRange('a', 'b'), affectsRange('b', 'c'), affectsRange('c', undefined)];
  expect(affected()).toEqual(expected);
  state.appliedIndex = 1;
  expect([...affected(), affectsRange('0', '1')]).toEqual([false, false, false, true]);
});

test('reads the log again after a later leader has replaced its tail', () => {
  const log = [put('a')];
  const { rawNode, affected } = logOf(log);
  expect(affected()).toEqual(['a']);
  log[0] = put('b');
  rawNode.term++;
  expect(affected()).toEqual(['b']);
});

test('treats every key as affected above its limits', () => {
  expect(logOf(Array.from({ length: 1_001 }, () => put('other'))).affected()).toEqual(keys);
  expect(logOf(Array.from({ length: 65 }, () => remove('x', 'y'))).affected()).toEqual(keys);
});
