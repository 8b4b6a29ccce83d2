import fc from 'fast-check';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import type { Found } from './entry.ts';
import { LocalCopies } from './local-copies.ts';

const found = (revision: number, length = 10): Found<number> => ({
  entry: { value: revision, expires: 0 },
  revision,
  length,
});

describe('local copies', () => {
  let copies: LocalCopies<number>;
  const revisionOf = (key: string): number | undefined => copies.use(key, () => true)?.revision;
  beforeEach(() => {
    copies = new LocalCopies(1_000);
    copies.begin();
  });

  test('does not let a slow read overwrite a newer change', async () => {
    const read = await copies.fill('a', async () => {
      copies.change('a', 5, () => found(5));
      return found(4);
    });
    expect([read.revision, revisionOf('a')]).toEqual([4, undefined]);
    await copies.fill('a', async () => {
      copies.change('a', 5, () => found(5));
      return found(6);
    });
    expect(revisionOf('a')).toBe(6);
  });

  test('keeps the newer of two reads that complete out of order', async () => {
    await copies.fill('a', async () => {
      await copies.fill('a', async () => found(5));
      return found(4);
    });
    expect(revisionOf('a')).toBe(5);
  });

  test('ignores changes older than the copy, and applies newer ones', async () => {
    await copies.fill('a', async () => found(4));
    copies.change('a', 3, () => undefined);
    expect(revisionOf('a')).toBe(4);
    copies.change('a', 5, () => found(5));
    expect(revisionOf('a')).toBe(5);
    copies.change('a', 6, () => undefined);
    expect(revisionOf('a')).toBeUndefined();
    copies.change('a', 7, () => found(7));
    expect(revisionOf('a')).toBeUndefined();
  });

  test('keeps nothing while the watch is not established', async () => {
    await copies.fill('a', async () => {
      copies.begin();
      return found(4);
    });
    expect(revisionOf('a')).toBeUndefined();
    await copies.fill('a', async () => found(4));
    copies.end();
    expect(revisionOf('a')).toBeUndefined();
    await copies.fill('a', async () => found(4));
    expect(revisionOf('a')).toBeUndefined();
  });

  test('does not evict other values for one that exceeds the whole capacity', async () => {
    await copies.fill('a', async () => found(4));
    await copies.fill('b', async () => found(5, 5_000));
    expect([revisionOf('a'), revisionOf('b')]).toEqual([4, undefined]);
  });

  test('does not reinsert a key on a hit, which is slow in a large Map', async () => {
    for (const key of ['hot', 'other']) await copies.fill(key, async () => found(4));
    const set = vi.spyOn(Map.prototype, 'set');
    const revision = revisionOf('hot');
    const insertedKeys = set.mock.calls.map(([key]) => key);
    set.mockRestore();
    expect(revision).toBe(4);
    expect(insertedKeys).not.toContain('hot');
  });
});

test('evicts the least recently used copies after any sequence of operations', async () => {
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
  const operation = fc.record({
    kind: fc.constantFrom('fill', 'fill', 'fill', 'use', 'use', 'change', 'delete', 'expire', 'clear'),
    key: fc.constantFrom(...keys),
  });
  await fc.assert(
    fc.asyncProperty(fc.array(operation, { maxLength: 60, size: 'max' }), async (operations) => {
      // Three copies fit.
      const copies = new LocalCopies<number>(4_000);
      copies.begin();
      /** Ordered from least to most recently used. */
      let expected: string[] = [];
      for (const [index, { kind, key }] of operations.entries()) {
        const copy = found(index + 1, 1_000);
        const wasKept = expected.includes(key);
        if (kind === 'fill') await copies.fill(key, async () => copy);
        else if (kind === 'use') expect(copies.use(key, () => true) !== undefined).toBe(wasKept);
        else if (kind === 'expire') copies.use(key, () => false);
        else if (kind === 'clear') copies.clear();
        else copies.change(key, copy.revision, () => (kind === 'change' ? copy : undefined));

        const isKept = kind === 'fill' || (wasKept && (kind === 'use' || kind === 'change'));
        expected = kind === 'clear' ? [] : expected.filter((other) => other !== key);
        if (isKept) expected = [...expected, key].slice(-3);
      }
      expect(keys.filter((key) => copies.use(key, () => true))).toEqual(expected.toSorted());
    }),
  );
});
