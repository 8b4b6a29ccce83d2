import { expect, test } from 'vitest';
import { ReferenceHistory } from '../../cluster/reference-history.ts';
import { type KeyChange, KeyHistory } from './key-history.ts';
import { queuePrefix } from './queue-index.ts';
import { wrongQueueStep } from './queue-steps.ts';

type Writes = Record<string, string | undefined>;

const nowMs = 1_000;
const record = (data: string, failed: number, message = 'failed', crashes?: number): string =>
  JSON.stringify({ data, failed, error: { message, crashes } });
const claimed = { 'job/a': record('x', 0), 'active/w/a': '' };
const requeued = (job: string): Writes => ({ 'active/w/a': undefined, 'job/a': job });
const kept = (untilMs: number): Writes => ({ 'result/a': '', [`expiry/${untilMs * 1_000}-a`]: 'result/a' });

function apply(history: KeyHistory, writes: Writes, revision: number): KeyChange[] {
  return Object.entries(writes).map(([name, value]) => {
    const key = queuePrefix + name;
    const change = { key, value, revision, createRevision: revision, lease: 0n, previous: history.live.get(key) };
    history.changes.push(change);
    if (value === undefined) history.live.delete(key);
    else history.live.set(key, change);
    return change;
  });
}

// biome-ignore format: one case per line
test.for<[violation: string | undefined, before: Writes, step: Writes]>([
  [undefined, { 'worker/w': '' }, { 'active/w/a': '' }],
  ['job a was claimed by an unregistered worker', {}, { 'active/w/a': '' }],
  [undefined, claimed, requeued(record('x', 1, 'worker w died', 1))],
  ['the crash of job a was not counted', claimed, requeued(record('x', 1, 'worker w died'))],
  ['the record of job a was replaced by that of an earlier job', claimed, requeued(record('y', 1))],
  ['the failures of job a went from 0 to 2', claimed, requeued(record('x', 2))],
  ['job a was taken from a live worker', { ...claimed, 'worker/w': '' }, requeued(record('x', 1, 'worker w died'))],
  ['the crash of job a used no attempt', claimed, requeued(record('x', 0, 'worker w died'))],
  [undefined, kept(nowMs), { 'result/a': undefined }],
  [undefined, kept(nowMs + 5), { 'result/a': undefined, 'job/a': record('y', 0) }],
  ['the result of job a was deleted 5 ms early', kept(nowMs + 5), { 'result/a': undefined }],
])('reports %s (case %#)', ([violation, before, step]) => {
  const history = new KeyHistory(new ReferenceHistory(), '');
  apply(history, before, 2);
  expect(wrongQueueStep(history, apply(history, step, 3), nowMs)).toBe(violation);
});
