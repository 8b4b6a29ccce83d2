import { expect, test } from 'vitest';
import { toArray } from '../text/bytes.ts';
import { ownerOf } from './owners.ts';

const schema = { value: toArray('{"version":1,"indexes":[]}'), modRevision: 1, lease: 0n };
const job = JSON.stringify({ data: 1, priority: 0, attempts: 1, backoffMs: 0, failed: 0, place: '' });
const firstValues: Readonly<Record<string, string>> = {
  'stagingqueue/emails/job/': job,
  'stagingqueue/emails/ready/': '',
  'queue/builds/active/': '{"commit":"abc"}',
};

// A trailing asterisk marks a prefix.
test.each([
  ['collection/users/schema', 'collection'],
  ['collection/users/s*', 'collection'],
  ['app:collection/users/index/*', 'collection'],
  ['collection/users/index/abcdefgh/entries/x', 'collection'],
  ['collection/users/records/a*', 'collection'],
  ['collection/users/records/a', undefined],
  ['collection/users/records/*', undefined],
  ['collection/users/*', undefined],
  ['collection/stamps/index/1', undefined],
  ['queue/emails/job/1', 'queue'],
  ['queue/emails/j*', 'queue'],
  ['tenant/7/queue/emails/ready/*', 'queue'],
  ['queue/schedule:nightly/process/a', 'queue'],
  ['queue/emails/*', undefined],
  ['queue/emails/0001', undefined],
  ['taskqueue/emails/job/1', undefined],
  ['task-queue/emails/job/1', undefined],
  ['stagingqueue/emails/ready/*', 'queue'],
  ['queue/builds/active/1', undefined],
  ['queue/emails/result/1', undefined],
  ['session-user/alice/*', 'sessions'],
  ['session/*', undefined],
])('the owner of %s is %s', async (pattern, recipe) => {
  const target = { path: pattern.replace('*', ''), isPrefix: pattern.endsWith('*') };
  const owner = await ownerOf(
    target,
    async (keys) => keys.map((key) => (key.includes('/users/') ? schema : undefined)),
    async (prefixes) => prefixes.flatMap((prefix) => firstValues[prefix] ?? []),
  );
  expect(owner?.recipe).toBe(recipe);
});
