/** Runs `kvctl queue` in this process, against a shared data directory. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { systemClock } from '@quorate/client/internal';
import { type Io, processIo, run } from 'kvctl';
import { open, type Quorate } from 'quorate';
import { Queue } from 'quorate/queue';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';

const dataDir = mkdtempSync(join(tmpdir(), 'quorate-kvctl-queue-'));
let db: Quorate;
beforeAll(async () => {
  db = await open({ dataDir, shared: true });
});
afterAll(async () => {
  await db?.close();
  rmSync(dataDir, { recursive: true });
});

async function kvctl(line: string, stdout?: Io['stdout']): Promise<{ code: number; stdout: string; stderr: string }> {
  const output = { stdout: '', stderr: '' };
  const stream = (name: keyof typeof output): Io['stdout'] => ({
    write: (bytes, done) => {
      output[name] += Buffer.from(bytes).toString();
      done?.();
    },
  });
  const args = ['--data-dir', dataDir, 'queue', ...line.split(' ')].map((word) => Buffer.from(word).toString('latin1'));
  const streams = { stdin: Readable.from([]), stdout: stdout ?? stream('stdout'), stderr: stream('stderr') };
  const rest = { env: {}, clock: systemClock, readFile: readFileSync, columns: 120, version: '' };
  return { code: await run(args, { ...processIo, ...streams, ...rest }), ...output };
}

const printed = (stdout: string) => ({ code: 0, stdout, stderr: '' });
const failed = (code: number, text: string) => ({ code, stdout: '', stderr: expect.stringContaining(text) });
const jsonLines = (text: string): unknown[] => text.split(/(?<=\n)/).map((line) => JSON.parse(line));

/** Returns a queue whose jobs with these ids have died of `error`. */
async function withDeadJobs(name: string, ids: readonly string[], error = new Error('failed')): Promise<Queue> {
  const queue = new Queue(db, name);
  await queue.addAll(ids, { attempts: 1, optionsFor: (id) => ({ id }) });
  const worker = queue.work(() => Promise.reject(error), { concurrency: 50, onFailed() {} });
  await expect.poll(async () => (await queue.counts()).dead, { timeout: 60_000 }).toBe(ids.length);
  await worker.close();
  return queue;
}

test('counts the jobs of one queue or of all, in a namespace', async () => {
  const space = db.namespace('app/');
  await new Queue(space, 'mails').addAll([1, 2]);
  await new Queue(space, 'mails-late').add(1, { delayMs: 3_600_000 });
  await new Queue(space, 'ü').pause();
  await space.text.put('queue/not-a-queue', '');
  expect(await kvctl('status --namespace app/')).toEqual(
    printed(
      'QUEUE       READY  DELAYED  ACTIVE  DEAD  COMPLETED  PAUSED\n' +
        'mails-late  0      1        0       0     0          false\n' +
        'mails       2      0        0       0     0          false\n' +
        'ü           0      0        0       0     0          true\n',
    ),
  );
  expect(await kvctl('status mails --namespace app/ -w json')).toEqual(
    printed('[{"queue":"mails","ready":2,"delayed":0,"active":0,"dead":0,"completed":0,"isPaused":false}]\n'),
  );
  expect((await kvctl('status ü --namespace app/ -w table')).stdout).toMatch(/\| +ü \|( +0 \|){5} +true \|/);
});

test('lists jobs with their errors, whose text cannot control a terminal or forge a line', async () => {
  const error = new Error('no\x1b[2J\nmailbox', { cause: new Error('550') });
  const queue = await withDeadJobs('listed', ['é\r'], error);
  await queue.add({ to: '\x9b' }, { id: 'next' });
  const at = new Date((await queue.get('é\r'))!.error!.atMs).toISOString();
  const dead = `é\\x0d dead, attempts: 1\n  data: "é\\r"\n  error at ${at}: no\\x1b[2J\\x0amailbox; caused by: 550\n`;
  const ready = 'next ready, attempts: 0\n  data: {"to":"\\x9b"}\n';
  expect(await kvctl('jobs listed')).toEqual(printed(dead + ready));
  expect(await kvctl('jobs listed --limit 1')).toEqual(printed(dead));
  expect(await kvctl('jobs listed --state ready')).toEqual(printed(ready));
  expect((await kvctl('jobs listed -w table')).stdout).toMatch(/^[\n -~é]+no\\x1b[\n -~é]+$/);
  expect(jsonLines((await kvctl('jobs listed -w json')).stdout)).toMatchObject([
    { id: 'é\r', state: 'dead', error: { message: error.message, stack: expect.any(String) } },
    { id: 'next', state: 'ready', data: { to: '\x9b' } },
  ]);
});

test('prints a large queue in pages, and waits for its reader after each', async () => {
  await new Queue(db, 'large').addAll(Array(120).keys());
  const events: (number | 'flushed')[] = [];
  let lineCount = 0;
  const write: Io['stdout']['write'] = (bytes, done) => {
    lineCount += Buffer.from(bytes).toString().split('\n').length - 1;
    if (done === undefined) return;
    events.push(lineCount);
    setImmediate(() => events.push('flushed') && done());
  };
  expect(await kvctl('jobs large -w json', { write })).toEqual(printed(''));
  expect(events).toEqual([50, 'flushed', 100, 'flushed', 120, 'flushed']);
});

test('retries one dead job or all, and reports a record that it cannot retry', async () => {
  const queue = await withDeadJobs('retried', Array.from(Array(120).keys(), String));
  expect(await kvctl('retry retried 7 -w fields')).toEqual(failed(4, 'fields not supported'));
  expect(await kvctl('retry retried 7')).toEqual(printed('retried 1 job\n'));
  expect(await kvctl('retry retried 7')).toEqual(failed(1, 'job 7 cannot be retried, because it is ready'));
  expect(await kvctl('retry retried --all -w json')).toEqual(printed('{"retried":119}\n'));
  expect(await queue.counts()).toMatchObject({ ready: 120, dead: 0 });
  await db.text.put('queue/retried/dead/edited', 'not JSON');
  expect(await kvctl('retry retried --all')).toEqual({ ...failed(1, 'be retried: 1'), stdout: 'retried 0 jobs\n' });
  expect((await kvctl('jobs retried --state dead')).stdout).toMatch(/^edited dead/);
});

test('removes one job or all in a state, but not an active one', async () => {
  await withDeadJobs('removed', ['a', 'b', 'c']);
  const queue = new Queue<string>(db, 'removed', { keepCompletedCount: 10 });
  await queue.addAll(['done', 'done too', 'running'], { optionsFor: (id) => ({ id }) });
  let finish = (): void => {};
  const running = new Promise<void>((resolve) => (finish = resolve));
  const worker = queue.work(({ id }) => id === 'running' && running, { concurrency: 3 });
  onTestFinished(() => {
    finish();
    return worker.close();
  });
  await queue.add('later', { delayMs: 3_600_000 });
  await expect.poll(() => queue.counts(), { timeout: 60_000 }).toMatchObject({ completed: 2, active: 1 });
  expect(await kvctl('remove removed running')).toEqual(failed(1, 'cannot be removed, because it is active'));
  expect(await kvctl('remove removed a')).toEqual(printed('removed 1 job\n'));
  expect(await kvctl('remove removed done')).toEqual(printed('removed 1 job\n'));
  expect((await kvctl('jobs removed --state completed')).stdout).toMatch(/^done too completed, attempts: 1\n.*\n$/);
  expect(await kvctl('remove removed --all --state dead')).toEqual(printed('removed 2 jobs\n'));
  expect(await kvctl('remove removed --all --state completed')).toEqual(printed('removed 1 job\n'));
  expect(await queue.counts()).toEqual({ ready: 0, delayed: 1, active: 1, dead: 0, completed: 0 });
});

test.for([
  ['status kep', 1, 'queue kep does not exist'],
  ['jobs kep', 1, 'queue kep does not exist'],
  ['retry kep --all', 1, 'queue kep does not exist'],
  ['remove kep --all --state dead', 1, 'queue kep does not exist'],
  ['retry kept other', 1, 'job other does not exist'],
  ['remove kept other', 1, 'job other does not exist'],
  ['status kept/job', 128, 'without "/"'],
  ['status kept more', 128, 'takes [queue]'],
  ['jobs kept dead', 128, 'takes <queue>'],
  ['jobs kept --state failed', 128, '--state must be one of'],
  ['jobs kept --limit -1', 128, 'must not be negative'],
  ['retry kept', 128, 'either <id> or --all'],
  ['remove kept job --all --state ready', 128, 'either <id> or --all'],
  ['remove kept --all', 128, '--state must be one of dead, ready, delayed, completed'],
  ['remove kept job --state dead', 128, '--state needs --all'],
] as const)('queue %s fails', async ([line, code, text]) => {
  const queue = new Queue(db, 'kept');
  await queue.add(1, { id: 'job' });
  expect(await kvctl(line)).toEqual(failed(code, text));
  expect((await queue.counts()).ready).toBe(1);
});
