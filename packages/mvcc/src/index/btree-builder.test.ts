import { finishSteps, type Steps } from '@quorate/base';
import { expect, test } from 'vitest';
import { BTreeBuilder, type BuiltTree } from './btree-builder.ts';
import type { Inner } from './btree-node.ts';

test('stores the common prefix of an inner node once, so that a search compares only heads', () => {
  const prefix = 'tenants/acme/collection/users/records/';
  const builder = new BTreeBuilder();
  for (let i = 1_000; i < 6_000; i++) {
    const bytes = Buffer.from(`${prefix}${i}`);
    builder.add({ bytes, start: 0, end: bytes.length }, i, 1);
  }
  const root = finishSteps(builder.finish() as Steps<BuiltTree>).root as Inner;
  const found = [root, ...root.children].map((node) => ({ skip: node.skip, isConsistent: node.isConsistent() }));
  expect(found).toEqual(Array(4).fill({ skip: prefix.length, isConsistent: true }));
});
