/** Tests running processes whose package is replaced by another version. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type * as quorate from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { releasedBuild } from '../../support/upgrades/released.ts';

test('a 0.12.0 handle with `shared` and `thread` takes over after its files were replaced', async ({ skip }) => {
  const build = releasedBuild('bb35fb4c') ?? skip('the git history does not contain bb35fb4c');
  const installed = mkdtempSync(join(tmpdir(), 'quorate-in-place-'));
  onTestFinished(() => rmSync(installed, { recursive: true }));
  for (const name of ['package.json', 'dist'])
    cpSync(join(build.directory, 'packages', 'quorate', name), join(installed, name), { recursive: true });
  symlinkSync(join(build.directory, 'node_modules'), join(installed, 'node_modules'), 'junction');
  const { open } = createRequire(import.meta.url)(join(installed, 'dist', 'index.js')) as typeof quorate;
  // Under a small memory limit, the thread builds a large list in one buffer.
  const tuning = { memoryBudgetBytes: 256e6 };
  const options = { dataDir: join(installed, 'data'), shared: true, thread: true, tuning };
  await using owner = await open(options);
  await using successor = await open(options);
  const values = Array.from({ length: 40 }, (_, i) => String(i).padEnd(100_000, '.'));
  for (const [i, value] of values.entries()) await owner.text.put(`key/${100 + i}`, value);

  const current = pathToFileURL(join(root, 'dist', 'member-thread.js'));
  writeFileSync(join(installed, 'dist', 'member-thread.js'), `import '${current}';`);
  await owner.close();

  const { kvs } = await successor.kv.get('key/', { prefix: true });
  expect(kvs.map(({ value }) => String(value))).toEqual(values);
});

test('has the chunk that a 0.13.0 client loads for its first TLS connection through grpc-js', async () => {
  const { clientTrust, perTrustPeriod } = await import(pathToFileURL(join(root, 'dist', 'client2.js')).href);
  expect([typeof clientTrust, typeof perTrustPeriod]).toEqual(['function', 'function']);
});

const hash = /-[0-9a-f]{8}(?=\.c?js\b)/g;
const setups = [
  { name: 'ES modules', entry: 'quorate.js', thread: false },
  { name: 'ES modules with `thread`', entry: 'quorate.js', thread: true },
  { name: 'CommonJS', entry: 'quorate.cjs', thread: false },
];

const releases = { '0.14.0': 'd4a212bf', '0.15.0': '5591faff', '0.16.0': 'ead497c6' };
const releasedSetups = Object.entries(releases).flatMap(([version, commit]) =>
  setups.map((setup) => ({ ...setup, version, commit })),
);

test.for(releasedSetups)('a $version process with $name takes over and serves its ports', async (setup, { skip }) => {
  const build = releasedBuild(setup.commit) ?? skip(`the git history does not contain ${setup.commit}`);
  const outcome = await takeOver(install(build.directory), install(root), setup);
  expect(outcome).toEqual({ isOwner: true, value: 'before', status: 200 });
});

test.for(setups)('a process with $name takes over after all hashed chunks were replaced', async (setup) => {
  const outcome = await takeOver(install(root), install(root, '-next'), setup);
  expect(outcome).toEqual({ isOwner: true, value: 'before', status: 200 });
});

test.for(['js', 'cjs'])('a 0.15.0 process opens its first cluster after the upgrade (%s)', async (type, { skip }) => {
  const build = releasedBuild('5591faff') ?? skip('the git history does not contain 5591faff');
  const [installed, next, [port]] = [install(build.directory), install(root), await freePorts(1)];
  const cluster = { members: { default: `http://127.0.0.1:${port}` } };
  const tuning = { quotaBackendBytes: 4 * 2 ** 20, autoCompaction: { mode: 'periodic', periodMs: 3_600_000 } };
  const program = `const { open } = require('./dist/quorate.${type}');
    fs.rmSync('dist', { recursive: true });
    fs.renameSync(${JSON.stringify(join(next, 'dist'))}, 'dist');
    let hasFailed = false;
    const warn = (text) => void (hasFailed ||= text === 'automatic defragmentation failed');
    const logger = { debug() {}, info() {}, warn, error: warn };
    open({ ...${JSON.stringify({ dataDir: 'data', shared: true, cluster, tuning })}, logger }).then(async (db) => {
      // The newer member must survive an error of the older backend. One lasting key in ten leaves the pages nearly empty.
      fs.mkdirSync('data/db.defrag/in-the-way', { recursive: true });
      for (let round = 0; round < 200 && !hasFailed; round++) {
        const keys = Array.from({ length: 500 }, (_, i) => [i % 10 === 0 ? 'kept' : 'gone', round, i].join('/'));
        await Promise.all(keys.map((key) => db.text.put(key, 'x'.repeat(300))));
        await db.text.deletePrefix('gone/');
        await db.compact();
      }
      await db.kv.get('key', { revision: 1e9 }).catch(({ code }) => console.log(hasFailed, code));
      await db.close();
    });`;
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', program], { cwd: installed });
  expect(stdout).toBe('true futureRev\n');
});

test('chunks import only hashed chunks, so those of two versions never link to each other', () => {
  const dist = join(root, 'dist');
  const staticImport = /(?<=^(?:(?:import|export) (?:.* from )?|(?:const \w+ = )?require\()"\.\/)[^"/]+(?=")/gm;
  const unhashed = readdirSync(dist)
    .filter((file) => /\.c?js$/.test(file))
    .flatMap((file) => readFileSync(join(dist, file), 'utf8').match(staticImport) ?? [])
    .filter((file) => file.search(hash) === -1);
  // Only the former file names import this entry point, which is consistent in itself.
  expect(new Set(unhashed)).toEqual(new Set(['network.js']));
});

/** Copies the code of a built checkout to a new directory. `suffix` changes the name of every hashed chunk. */
function install(checkout: string, suffix = ''): string {
  const installed = mkdtempSync(join(tmpdir(), 'quorate-in-place-'));
  onTestFinished(() => rmSync(installed, { recursive: true }));
  cpSync(join(checkout, 'package.json'), join(installed, 'package.json'));
  symlinkSync(join(root, 'node_modules'), join(installed, 'node_modules'), 'junction');
  const [from, to] = [join(checkout, 'dist'), join(installed, 'dist')];
  mkdirSync(to);
  cpSync(join(from, 'libraries'), join(to, 'libraries'), { recursive: true });
  const renamed = (text: string): string => text.replace(hash, `$&${suffix}`);
  for (const file of readdirSync(from).filter((name) => /\.c?js$/.test(name)))
    writeFileSync(join(to, renamed(file)), renamed(readFileSync(join(from, file), 'utf8')));
  return installed;
}

/** Attaches a process to a directory that this one owns, replaces its package with `next`, and lets it take over. */
async function takeOver(installed: string, next: string, { entry, thread }: (typeof setups)[number]): Promise<unknown> {
  const [clientUrl, peerUrl] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`) as [string, string];
  const ports = { listenClientUrls: [clientUrl], enableGrpcGateway: true, cluster: { members: { default: peerUrl } } };
  const options = { dataDir: join(installed, 'data'), shared: true, thread, ...ports };
  const { open } = createRequire(import.meta.url)(join(root, 'dist', 'quorate.js')) as typeof quorate;
  await using owner = await open({ ...options, thread: false });
  await owner.text.put('key', 'before');
  const program = `require('./dist/${entry}').open(${JSON.stringify(options)}).then(async (db) => {
    console.log();
    await require('node:stream/consumers').text(process.stdin);
    const value = await db.text.get('key');
    const { status } = await fetch('${clientUrl}/v3/kv/range', { method: 'POST', body: '{"key":"a2V5"}' });
    console.log(JSON.stringify({ isOwner: db.isOwner, value, status }));
    await db.close();
  });`;
  const running = promisify(execFile)(process.execPath, ['-e', program], { cwd: installed });
  onTestFinished(() => void running.child.kill());
  await Promise.race([once(running.child.stdout!, 'data'), running]);
  rmSync(join(installed, 'dist'), { recursive: true });
  cpSync(join(next, 'dist'), join(installed, 'dist'), { recursive: true });
  await owner.close();
  running.child.stdin!.end();
  return JSON.parse((await running).stdout);
}
