/**
 * A process that stops during a commit neither hangs nor loses a write. Synchronous lmdb
 * transactions on a worker thread would hang it.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from 'quorate';
import { describe, expect, onTestFinished, test } from 'vitest';
import { root } from '../../support/root.ts';

/** Keeps the store committing, prints the keys of the acknowledged puts, and then runs `stop`. */
const writer = (options: object, stop: string): string => `
  Promise.all([import('quorate'), import('node:fs')]).then(async ([{ open }, { writeSync }]) => {
    const db = await open(${JSON.stringify(options)});
    const value = 'v'.repeat(20_000);
    const acknowledged = [];
    let sent = 0;
    for (let caller = 0; caller < 20; caller++) (async () => {
      for (;;) {
        const key = String(sent++);
        await db.text.put(key, value);
        if (acknowledged.push(key) === 300) setImmediate(() => { writeSync(1, acknowledged.join()); ${stop} });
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

    // lmdb can abort when its thread is stopped inside a native call. That is a crash, which must lose nothing either.
    const stderr = String(result.stderr);
    const isLmdbAbort = result.signal === 'SIGABRT' && stderr.includes('ThrowAsJavaScriptException');
    if (!isLmdbAbort)
      expect({ status: result.status, signal: result.signal }, stderr).toEqual({ status, signal: null });
    const acknowledged = String(result.stdout).split(',');
    expect(acknowledged.length).toBeGreaterThanOrEqual(300);
    const db = await open({ dataDir });
    onTestFinished(() => db.close());
    const stored = await db.text.map('');
    expect(acknowledged.filter((key) => stored.get(key) !== 'v'.repeat(20_000))).toEqual([]);
  });
});
