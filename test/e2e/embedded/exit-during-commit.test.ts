/**
 * A process that stops during a commit neither hangs nor loses a write. Synchronous lmdb
 * transactions on a worker thread would hang it. A failure that shows `ThrowAsJavaScriptException`
 * is the abort inside lmdb that docs/known-issues.md lists.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from 'quorate';
import { describe, expect, onTestFinished, test } from 'vitest';
import { root } from '../../support/root.ts';

/** Keeps the store committing, prints the number of acknowledged puts, and then runs `stop`. */
const writer = (options: object, stop: string): string => `
  Promise.all([import('quorate'), import('node:fs')]).then(async ([{ open }, { writeSync }]) => {
    const db = await open(${JSON.stringify(options)});
    const value = 'v'.repeat(20_000);
    let [sent, acknowledged] = [0, 0];
    for (let caller = 0; caller < 20; caller++) (async () => {
      for (;;) {
        await db.text.put(String(sent++), value);
        if (++acknowledged === 300) setImmediate(() => { writeSync(1, String(acknowledged)); ${stop} });
      }
    })();
  });`;

const inWorker = (program: string): string => `
  const worker = new (require('node:worker_threads').Worker)(${JSON.stringify(program)}, { eval: true });
  worker.once('message', () => worker.terminate());`;

const stops: readonly (readonly [name: string, status: number, program: (options: object) => string])[] = [
  ['process.exit', 3, (options) => writer(options, 'process.exit(3);')],
  // Node.js emits no exit event in this case.
  [
    'an exception that its handler rethrows',
    7,
    (options) => writer(options, "process.on('uncaughtException', (error) => { throw error; }); throw new Error();"),
  ],
  [
    'the termination of the worker that opened it',
    0,
    (options) => inWorker(writer(options, "require('node:worker_threads').parentPort.postMessage('');")),
  ],
];

describe.each([false, true])('a committing member with thread: %s', (thread) => {
  test.each(stops)('survives %s', async (_, status, program) => {
    const dataDir = mkdtempSync(join(tmpdir(), 'quorate-exit-'));
    onTestFinished(() => rmSync(dataDir, { recursive: true }));
    const options = { dataDir, thread, tuning: { backendBatchIntervalMs: 1 } };

    const spawned = { cwd: root, timeout: 60_000, killSignal: 'SIGKILL' } as const;
    const result = spawnSync(process.execPath, ['-e', program(options)], spawned);

    expect({ status: result.status, signal: result.signal }, String(result.stderr)).toEqual({ status, signal: null });
    const acknowledged = Number(String(result.stdout));
    expect(acknowledged).toBeGreaterThanOrEqual(300);
    const db = await open({ dataDir });
    onTestFinished(() => db.close());
    const { count } = await db.kv.get('', { fromKey: true, countOnly: true });
    expect(Number(count)).toBeGreaterThanOrEqual(acknowledged);
  });
});
