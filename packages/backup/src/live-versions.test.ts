import { SeededRandom } from '@quorate/base';
import { expect, test } from 'vitest';
import { LiveVersions } from './live-versions.ts';

test('marks exactly the last version of each of many keys as live', () => {
  const random = new SeededRandom(1);
  const live = new LiveVersions('k');
  const last = new Map<string, number>();
  const versions = Array.from({ length: 20_000 }, (_, index) => {
    const key = `${random.below(10) === 0 ? 'other' : 'k'}${random.below(5_000)}`;
    return { key, main: index, sub: 0, isDelete: random.below(4) === 0, record: Buffer.alloc(0) };
  });
  for (let at = 0; at < versions.length; at += 7) live.add(versions.slice(at, at + 7));
  for (const [index, { key, isDelete }] of versions.entries()) {
    if (!key.startsWith('k')) continue;
    if (isDelete) last.delete(key);
    else last.set(key, index);
  }
  const indexes = new Set(last.values());
  expect(versions.filter((_, index) => live.isLive(index) !== indexes.has(index))).toEqual([]);
  expect(versions.filter(({ key }) => live.has(key) !== last.has(key))).toEqual([]);
  expect(live.count).toBe(last.size);
});
