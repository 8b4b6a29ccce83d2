import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { expect, onTestFinished, test } from 'vitest';
import { QueueCluster } from './testing/queue-cluster.ts';
import { type AttemptTraceEvent, copyTraceContext } from './tracing.ts';

function listen(channel: string, listener: (event: AttemptTraceEvent) => unknown): void {
  const onEvent = (event: unknown): void => void listener(event as AttemptTraceEvent);
  subscribe(`tracing:quorate:job:${channel}`, onEvent);
  onTestFinished(() => void unsubscribe(`tracing:quorate:job:${channel}`, onEvent));
}

test('carries the trace context from add, addAll and prepare to the attempts', async () => {
  const { clock, db, queue } = new QueueCluster<string>();
  await queue.add('data', { id: 'untraced' });
  const added: string[] = [];
  const contexts: Record<string, unknown> = {};
  listen('add:start', ({ id, traceContext }) => Object.assign(traceContext, { parent: id }));
  listen('add:asyncEnd', ({ id }) => added.push(id));
  listen('attempt:start', ({ id, traceContext }) => Object.assign(contexts, { [id]: traceContext }));
  await queue.add('data', { id: 'a' });
  await queue.addAll(['b'], { optionsFor: (id) => ({ id }) });
  await db.kv.txn({ success: queue.prepare('data', { id: 'c' }).ops });
  const worker = queue.work(() => {});
  await clock.run(1_000);
  expect(added).toEqual(['a', 'b', 'c']);
  expect(contexts).toEqual({ untraced: {}, a: { parent: 'a' }, b: { parent: 'b' }, c: { parent: 'c' } });
  await Promise.all([worker.close(), clock.run(1_000)]);
});

test('reports the outcome of each attempt, without the data or the result', async () => {
  const { clock, queue } = new QueueCluster<string>();
  const events: AttemptTraceEvent[] = [];
  const errors: unknown[] = [];
  listen('attempt:asyncEnd', (event) => events.push(event));
  listen('attempt:error', ({ error }) => errors.push(error));
  await queue.add('secret', { id: 'job', backoffMs: 1, attemptTimeoutMs: 100 });
  let calls = 0;
  const worker = queue.work((job) => {
    calls++;
    if (calls === 1) return new Promise((resolve) => clock.after(200, () => resolve('late')));
    if (calls === 2) job.snooze(1);
    return 'secret';
  });
  await clock.run(5_000);
  const job = { queue: expect.any(String), id: 'job', traceContext: {} };
  expect(errors).toMatchObject([{ name: 'TimeoutError' }]);
  expect(events).toEqual([
    { ...job, attempt: 1, outcome: 'failed', error: errors[0] },
    { ...job, attempt: 2, outcome: 'released' },
    { ...job, attempt: 2, outcome: 'completed' },
  ]);
  await Promise.all([worker.close(), clock.run(1_000)]);
});

test('keeps only the strings of a trace context', () => {
  expect(copyTraceContext({ traceparent: 'a', span: {}, count: 1n })).toEqual({ traceparent: 'a' });
  for (const context of [{}, null, 'text']) expect(copyTraceContext(context)).toBeUndefined();
});
