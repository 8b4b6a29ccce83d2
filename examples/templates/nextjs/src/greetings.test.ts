import assert from 'node:assert/strict';
import { test } from 'node:test';
import { open, TestClock } from 'quorate';
import { greetingQueue, readGreetings, runJobs } from './greetings.ts';

test('the worker sends a greeting, and the schedule counts it', { timeout: 60_000 }, async (t) => {
  const clock = new TestClock();
  const db = await open({ inMemory: true, clock });
  const jobs = runJobs(db);
  t.after(() => jobs.close().then(() => db.close()));

  const queue = greetingQueue(db);
  await queue.result(await queue.add({ name: 'Ada' }, { keepResultMs: 60_000 }));
  await clock.advance(10_000);

  assert.deepEqual(await readGreetings(db), { greetings: ['Hello, Ada'], summary: '1 sent' });
});
