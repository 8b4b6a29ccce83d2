import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Deferred } from '@quorate/base';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { startWorkerThread, type ThreadProgram, threadOptionsOf } from './worker-thread.ts';

/** Writes a file into a new directory, and returns its path. */
function newFile(name: string, text: string): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-worker-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

/** Runs a program until it exits. Returns its messages, followed by the reason for its exit. */
function run(program: ThreadProgram): Promise<unknown[]> {
  return new Promise((resolve) => {
    const received: unknown[] = [];
    const receive = (message: unknown): void => void received.push(message);
    startWorkerThread({ name: 'test', program, receive, exited: ({ message }) => resolve([...received, message]) });
  });
}

describe('the channel', () => {
  test('ignores what others post to the parent port', async () => {
    const source = `require('node:worker_threads').parentPort.postMessage({ 'watch:require': [] }); parent.post('own');`;
    expect(await run({ source })).toEqual(['own', 'it exited with code 0']);
  });

  test('delivers every message in order before it reports a crash', async () => {
    const source = `for (let i = 0; i < 3000; i++) parent.post(i); throw new Error('bug');`;
    expect(await run({ source })).toEqual([...Array.from({ length: 3_000 }, (_, i) => i), 'bug']);
  });

  test('delivers messages that are undefined', async () => {
    const source = `for (let i = 0; i < 100; i++) parent.post(undefined);`;
    expect(await run({ source })).toEqual([...Array(100).fill(undefined), 'it exited with code 0']);
  });

  test('runs the microtasks of a message before it delivers the next', async () => {
    const hasSent = new Int32Array(new SharedArrayBuffer(4));
    const source = `
      for (let i = 0; i < 4; i++) parent.post(i);
      parent.listen(() => {});
      Atomics.store(parent.data, 0, 1);
      Atomics.notify(parent.data, 0);`;
    const steps: string[] = [];
    const done = new Deferred<void>();
    const receive = async (message: number): Promise<void> => {
      steps.push(`received ${message}`);
      // The other messages queue up in the port.
      Atomics.wait(hasSent, 0, 0);
      for (let i = 0; i < 10; i++) await undefined;
      steps.push(`handled ${message}`);
      if (message === 3) done.resolve();
    };
    const worker = startWorkerThread({
      name: 'test',
      program: { source },
      data: hasSent,
      receive,
      exited: done.reject,
    });
    onTestFinished(worker.terminate);
    await done.promise;
    expect(steps).toEqual([0, 1, 2, 3].flatMap((i) => [`received ${i}`, `handled ${i}`]));
  });

  test.each(['parent', 'worker'])(
    'lets the event loop of the %s run although its port is never empty',
    async (side) => {
      // The busy side responds to each message, and returns only once the next one is in its port.
      const sentCount = new Int32Array(new SharedArrayBuffer(4));
      const busy = `
      let turns = 0, steps = 0;
      (function count() { turns++; if (steps < 100) setImmediate(count); })();
      const seen = [];
      return () => {
        seen.push(turns);
        if (++steps === 100) return finish(Math.max(...seen.map((turn) => seen.lastIndexOf(turn) - seen.indexOf(turn) + 1)));
        post();
        while (Atomics.load(sentCount, 0) <= steps) Atomics.wait(sentCount, 0, steps, 1);
      };`;
      const prompt = `return () => { post(); Atomics.add(sentCount, 0, 1); Atomics.notify(sentCount, 0); };`;
      const [own, other] = side === 'parent' ? [busy, prompt] : [prompt, busy];
      const source = `
      const step = ((sentCount, post, finish) => { ${other} })(parent.data, () => parent.post('step'), parent.post);
      parent.listen(step);
      ${side === 'parent' ? 'step();' : `parent.post('step');`}`;
      const stepsPerTurn = new Deferred<unknown>();
      const worker = startWorkerThread<string, unknown>({
        name: 'test',
        program: { source },
        data: sentCount,
        receive: (message) => (message === 'step' ? step() : stepsPerTurn.resolve(message)),
        exited: stepsPerTurn.reject,
      });
      onTestFinished(worker.terminate);
      const step = new Function('sentCount', 'post', 'finish', own)(
        sentCount,
        () => worker.post('step'),
        stepsPerTurn.resolve,
      );
      expect(await stepsPerTurn.promise).toBeLessThanOrEqual(2);
    },
  );
});

describe('the options of a thread', () => {
  test("include the environment and Plug'n'Play, but no other preload", async () => {
    const preloads = ['.pnp.cjs', 'tracer.cjs'].map((name) =>
      newFile(name, `(globalThis.loaded ??= []).push('${name}');`),
    );
    vi.stubEnv('NODE_OPTIONS', preloads.map((path) => `--require ${path}`).join(' '));
    vi.stubEnv('QUORATE_TEST_VALUE', 'kept');
    onTestFinished(() => void vi.unstubAllEnvs());
    const source = "throw new Error(globalThis.loaded + ' ' + process.env.QUORATE_TEST_VALUE);";
    const programs = [{ file: newFile('program.cjs', source) }, { source, loadsPackages: true }, { source }];
    expect((await Promise.all(programs.map(run))).flat()).toEqual(['.pnp.cjs kept', '.pnp.cjs kept', 'undefined kept']);
  });

  test.each([
    ['--require ./otel.js --import=tsx --inspect', ['-r', 'dotenv/config', '--inspect-brk=0'], ''],
    ['--max-old-space-size 512', ['--tls-min-v1.3', '--test'], '--max-old-space-size=512 --tls-min-v1.3'],
    [
      '--require "/my app/.pnp.cjs" -r ./a.js --experimental-loader file:///app/.pnp.loader.mjs',
      [],
      '--require "/my app/.pnp.cjs" --experimental-loader file:///app/.pnp.loader.mjs',
    ],
  ])('keep only the flags of Node.js that it needs (%#)', (nodeOptions, commandLine, expected) => {
    expect(threadOptionsOf(nodeOptions, commandLine)).toBe(expected);
  });
});
