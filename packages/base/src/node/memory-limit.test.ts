import { expect, test } from 'vitest';
import { memoryLimitBytes } from './memory-limit.ts';

const v1 = '5:cpu:/\n4:memory:/task/app\n0::/\n';
const v2 = '0::/slice/app\n';
const unlimited = '9223372036854771712\n';

test.for<[string, string | undefined, Record<string, string>, number, number | undefined]>([
  ['no cgroups', undefined, {}, 0, undefined],
  ['only the value of Node.js', undefined, {}, 500, 500],
  ['no limit in v1', v1, { 'memory/task/app/memory.limit_in_bytes': unlimited }, 2 ** 64, undefined],
  ['no limit in v2', v2, { 'slice/app/memory.max': 'max\n', 'slice/app/memory.high': 'max\n' }, 0, undefined],
  [
    'a reservation in v1',
    v1,
    { 'memory/memory.limit_in_bytes': '900\n', 'memory/memory.soft_limit_in_bytes': '20\n' },
    20,
    900,
  ],
  ['memory.high in v2', v2, { 'slice/app/memory.max': '900\n', 'slice/app/memory.high': '20\n' }, 20, 900],
  ['only a soft limit', v2, { 'slice/app/memory.max': 'max\n', 'slice/app/memory.high': '20\n' }, 20, undefined],
  ['equal limits', v2, { 'slice/app/memory.max': '900\n', 'slice/app/memory.high': '900\n' }, 900, 900],
  ['a lower limit on the parent', v2, { 'slice/app/memory.max': '900\n', 'slice/memory.max': '300\n' }, 900, 300],
  ['a hidden parent in v1', v1, { 'memory/memory.stat': 'rss 1\nhierarchical_memory_limit 300\n' }, 2 ** 64, 300],
])('finds the hard limit with %s', ([, groups, files, reported, expected]) => {
  const read = (path: string): string | undefined =>
    path === '/proc/self/cgroup' ? groups : files[path.replace('/sys/fs/cgroup/', '')];
  expect(memoryLimitBytes({ read, constrainedMemory: () => reported })).toBe(expected);
});
