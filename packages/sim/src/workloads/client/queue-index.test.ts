import { expect, test } from 'vitest';
import { ReferenceHistory } from '../../cluster/reference-history.ts';
import { type KeyChange, KeyHistory } from './key-history.ts';
import { QueueIndex, queuePrefix } from './queue-index.ts';

function created(key: string): KeyChange {
  return { key: queuePrefix + key, value: '', revision: 2, createRevision: 2, lease: 0n, previous: undefined };
}

test.for<[string[], string | undefined]>([
  [['job/a', 'ready/4999-1-a'], undefined],
  [['job/a', 'active/w/a'], undefined],
  [['job/a'], 'job a has the keys job'],
  [['delayed/1-4999-a'], 'job a has the keys delayed'],
  [['job/a', 'ready/4999-1-a', 'active/w/a'], 'job a has the keys active,job,ready'],
])('checks the keys %j', ([keys, violation]) => {
  const index = new QueueIndex(new KeyHistory(new ReferenceHistory(), ''));
  expect(index.apply(keys.map(created))).toBe(violation);
});

test('reports a claim in a paused queue', () => {
  const history = new KeyHistory(new ReferenceHistory(), '');
  history.live.set(`${queuePrefix}paused`, created('paused'));
  expect(new QueueIndex(history).apply([created('active/w/a')])).toBe('job a was claimed in a paused queue');
});
