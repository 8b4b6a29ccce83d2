/**
 * Tests processes with an embedded member that are killed during writes, or whose disk fills up.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { open } from 'quorate';
import { afterAll, expect, test } from 'vitest';
import { runBytes } from '../../support/cli/byte-command.ts';
import { root } from '../../support/root.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-embedded-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Writes with 16 callers, and prints the key and revision of each acknowledged write. */
const writing = (incarnation: number) => `
  import { open } from 'quorate';
  const db = await open({ dataDir: ${JSON.stringify(join(directory, 'killed'))} });
  const write = async (caller) => {
    for (let i = 0; ; i++) {
      const key = '${incarnation}/' + caller + '/' + i;
      const { header } = await db.kv.put(key, 'v');
      console.log(key + ' ' + header.revision);
    }
  };
  for (let caller = 0; caller < 16; caller++) void write(caller);
`;

const reading = `
  import { open } from 'quorate';
  const db = await open({ dataDir: ${JSON.stringify(join(directory, 'killed'))} });
  const { kvs } = await db.kv.get('', { fromKey: true });
  for (const { key, modRevision } of kvs) console.log(key + ' ' + modRevision);
  await db.close();
`;

/** Runs until the process exits, or kills it after this many lines. */
async function linesOf(program: string, killAfter = Number.POSITIVE_INFINITY): Promise<string[]> {
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
    cwd: root,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let text = '';
  child.stdout.on('data', (chunk: Buffer) => {
    text += String(chunk);
    if (text.split('\n').length > killAfter) child.kill('SIGKILL');
  });
  await once(child, 'close');
  // The last line may be truncated.
  return text.split('\n').slice(0, -1);
}

test('an embedded member that is killed under load keeps every acknowledged write at its revision', async () => {
  const acked: string[] = [];
  for (const [incarnation, count] of [50, 700, 2_000, 5].entries())
    acked.push(...(await linesOf(writing(incarnation), count)));
  expect(acked.length).toBeGreaterThan(2_000);
  const there = new Set(await linesOf(reading));
  expect(acked.filter((line) => !there.has(line))).toEqual([]);
  expect(new Set([...there].map((line) => line.split(' ')[1])).size).toBe(there.size);
});

/** Fills its store up to the file size limit, and prints the results of its calls. */
const filling = (onFatal: string) => `
  import { open } from 'quorate';
  const dataDir = ${JSON.stringify(join(directory, 'full'))} + process.pid;
  const db = await open({ dataDir, tuning: { walSegmentBytes: 1024 * 1024 }, ${onFatal} });
  const failed = (call) => call.then(() => 'done', (error) => error.name);
  for (let i = 0; ; i++) {
    const outcomes = await Promise.all([failed(db.kv.put('k' + i, Buffer.alloc(20_000))), failed(db.kv.put('l' + i, 'x'))]);
    if (outcomes.includes('done')) continue;
    console.log('calls', ...outcomes);
    break;
  }
  console.log('later', await failed(db.kv.get('k0')));
  await db.close();
  console.log('again', await failed(open({ dataDir })));
  process.exit(0);
`;

test('a disk failure stops the member, rejects all calls, and keeps the directory locked', async () => {
  const program = filling("onFatal: (error) => console.log('fatal', error.name)");
  const { stdout } = await limited(program);
  const lines = stdout.trim().split('\n');
  expect(lines.sort()).toEqual([
    'again StorageError',
    'calls StorageError StorageError',
    'fatal StorageError',
    'later StorageError',
  ]);
});

test('a disk failure crashes a process that has no onFatal', async () => {
  const { code, stderr } = await limited(filling(''));
  expect(code).not.toBe(0);
  expect(stderr).toMatch(/StorageError/);
});

/** No file may grow beyond 6 MB. */
function limited(program: string): ReturnType<typeof runBytes> {
  const line = 'ulimit -f 12000; exec "$0" --input-type=module -e "$1"';
  return runBytes(['sh', '-c', line, process.execPath, program]);
}

const embedding = `
  import { createRequire } from 'node:module';
  import { open } from 'quorate';
  const db = await open({ dataDir: ${JSON.stringify(join(directory, 'lean'))} });
  await db.kv.put('key', 'value');
  await db.close();
  const { cache } = createRequire(process.cwd() + '/');
  console.log(Object.keys(cache).filter((path) => path.includes('grpc-js')).length + ' modules');
  const { grpcTransport } = await import('quorate/client');
  const { parseEndpoint } = await import('@quorate/client/internal');
  await grpcTransport()(parseEndpoint('localhost:1')).connect(1_000);
  console.log(Object.keys(cache).some((path) => path.includes('grpc-js')));
  process.exit(0);
`;

test('a process with only an embedded member does not load grpc-js', async () => {
  expect(await linesOf(embedding)).toEqual(['0 modules', 'true']);
});

test('a reopened member loads its keys, history and leases from the saved index', async () => {
  const dataDir = join(directory, 'closed');
  const db = await open({ dataDir });
  const lease = await db.lease.grant(600);
  const write = async (round: number): Promise<void> => {
    const pairs = Array.from({ length: 4_000 }, (_, i) => [`key ${i}`, `${round}`] as const);
    await Promise.all(pairs.map(([key, value]) => db.kv.put(key, value, { lease: lease.id })));
  };
  await write(1);
  const { header } = await db.kv.get('key 0');
  await write(2);
  await db.kv.delete('key 1', { prefix: true });
  await write(3);
  const seen = async (one: typeof db): Promise<unknown[]> => [
    (await one.kv.get('', { fromKey: true })).kvs,
    (await one.kv.get('', { fromKey: true, revision: header.revision })).kvs,
    (await one.lease.timeToLive(lease.id, { keys: true })).keys.length,
  ];
  const before = await seen(db);
  await db.close();
  expect(existsSync(join(dataDir, 'db.index'))).toBe(true);
  const again = await open({ dataDir });
  expect(await seen(again)).toEqual(before);
  await again.close();
});
