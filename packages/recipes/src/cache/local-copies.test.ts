import { beforeEach, describe, expect, test } from 'vitest';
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
});
