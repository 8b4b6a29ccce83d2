import { readFileSync } from 'node:fs';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { priorityMax, QueueKeys, timeMicrosMax } from './keys.ts';

const keys = new QueueKeys('tasks');

test('parses the index keys that it builds', () => {
  const entry = fc.record({
    state: fc.constantFrom('ready' as const, 'delayed' as const),
    priority: fc.integer({ min: -priorityMax, max: priorityMax }),
    atMicros: fc.maxSafeNat().map((micros) => Math.min(micros, timeMicrosMax)),
    id: fc.string(),
  });
  fc.assert(fc.property(entry, (given) => void expect(keys.parseIndex(keys.index(given))).toEqual(given)));
});

test.each(['11160800000000000', '000000000001e+24', '00000000Infinity'])('parses the uncapped time %s', (time) => {
  const entry = keys.parseIndex(`queue/tasks/delayed/${time}-4999-a-b`);
  expect(entry).toEqual({ state: 'delayed', priority: 0, atMicros: timeMicrosMax, id: 'a-b' });
});

test('ignores a place outside the queue', () => {
  expect(keys.indexKeys('queue/other/ready/4999-1700000000000000-a')).toEqual([]);
});

test.each(['keys.ts', 'stored-job.ts', 'admin-txns.ts'])('%s can run in a browser', (file) => {
  const source = readFileSync(new URL(file, import.meta.url), 'utf8');
  expect(source).not.toMatch(/\bBuffer\b|from '(?!\.\/(?:keys|stored-job)\.ts')/);
});
