/** Tests what `thread` means for a whole process: its lifetime, its preloads and its heaps. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { root } from '../../support/root.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-thread-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Runs a module in which `open` and `options` are defined, until its process exits. */
function run(name: string, body: string, flags: readonly string[] = [], nodeOptions = '') {
  const options = JSON.stringify({ dataDir: join(directory, name), thread: true });
  const program = `import { open } from 'quorate'; const options = ${options}; ${body}`;
  const env = { ...process.env, NODE_OPTIONS: nodeOptions };
  const args = [...flags, '--input-type=module', '-e', program];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: root, env, timeout: 100_000 });
  return { status, stdout: String(stdout), stderr: String(stderr) };
}

test('an open member keeps the process alive until it is closed, and runs no preloads', () => {
  const preload = join(directory, 'preload.cjs');
  writeFileSync(preload, "if (!require('worker_threads').isMainThread) throw new Error('preloaded in a thread');");
  const body = `
    const db = await open(options);
    await db.text.put('key', 'value');
    setTimeout(() => db.close().then(() => console.log('closed')), 300).unref();`;
  const result = run('alive', body, ['--require', preload], `--require ${preload}`);
  expect(result).toEqual({ status: 0, stdout: 'closed\n', stderr: '' });
});

test('a full heap in the thread is a fatal error that rejects calls, and loses no acknowledged write', () => {
  // The key index is in the thread's heap.
  const filling = `
    let fatal;
    const db = await open({ ...options, logger: { debug() {}, info() {}, warn() {}, error() {} }, onFatal: (error) => (fatal = error) });
    let count = 0;
    try {
      for (;; count += 100) await Promise.all(Array.from({ length: 100 }, (_, i) => db.kv.put(String(count + i).padEnd(1_500, '.'), '')));
    } catch (error) {
      console.log(JSON.stringify({ count, isFatal: error === fatal, message: error.message }));
    }`;
  const { status, stdout, stderr } = run('heap', filling, ['--max-old-space-size=40', '--max-semi-space-size=1']);
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
  const { count, ...failure } = JSON.parse(stdout) as { count: number };
  expect(failure).toEqual({ isFatal: true, message: expect.stringContaining('raise --max-old-space-size') });

  const counting = `
    const db = await open({ ...options, thread: false });
    console.log((await db.kv.get('', { fromKey: true, countOnly: true })).count);
    await db.close();`;
  expect(Number(run('heap', counting).stdout)).toBeGreaterThanOrEqual(Math.max(count, 1));
});
