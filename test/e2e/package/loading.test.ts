/** Tests what the built package loads, and when. See docs/internals/loading.md. */
import { execFile } from 'node:child_process';
import {
  cpSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'rolldown';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { TestCa } from '../../support/security/certificates.ts';

/** Recognizes each part by the source files in a chunk, or by the URL of any other script. */
const parts = {
  client: /^packages\/client\/src\/kv\/kv\.ts$/,
  server: /^packages\/(?:server\/src\/member\.ts|raft\/|mvcc\/|apply\/)/,
  lmdb: /\/node_modules\/lmdb\//,
  koffi: /\/node_modules\/koffi\//,
  ws: /\/libraries\/ws\.cjs$/,
  undici: /^node:internal\/deps\/undici\//,
};
type Part = keyof typeof parts;

const useStore = (options: string, more = ''): string => `import { open } from 'quorate';
  const db = await open(${options});
  await db.text.put('a', 'b');
  await db.text.get('a');
  ${more}
  await db.close();`;

test('`quorate/client` loads only the client, and `quorate` adds the server', async () => {
  expect(await loadedBy("import 'quorate/client';")).toEqual([['client']]);
  expect(await loadedBy("import 'quorate';")).toEqual([['client', 'server']]);
});

test('only a member with a data directory loads lmdb and koffi, and lmdb only in its own thread', async () => {
  expect(await loadedBy(useStore('{ inMemory: true }'))).toEqual([['client', 'server']]);
  expect(await loadedBy(useStore('{ dataDir }'))).toEqual([['client', 'server', 'lmdb', 'koffi']]);
  expect(await loadedBy(useStore('{ dataDir, thread: true }'))).toEqual([
    // The application's thread locks the directory.
    ['client', 'server', 'koffi'],
    ['client', 'server', 'lmdb', 'koffi'],
  ]);
});

test.for(['client.js', 'client.cjs'])('a bundle of %s needs no native library', async (entry) => {
  const input = join(root, 'dist', entry);
  const { output } = await build({
    input,
    platform: 'node',
    external: ['koffi', 'lmdb'],
    write: false,
    logLevel: 'silent',
  });
  expect(output.filter((file) => file.type === 'chunk' && /"(?:koffi|lmdb)"/.test(file.code))).toEqual([]);
});

test('a member with a gateway loads neither undici nor, without a WebSocket, ws', async () => {
  const options = "{ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'], enableGrpcGateway: true }";
  expect(await loadedBy(useStore(options))).toEqual([['client', 'server']]);
});

test('no chunk of the libraries or kvd imports another dynamically', () => {
  const dist = join(root, 'dist');
  const dynamicImport = /(?<=\bimport\("|\.then\(\(\) => .*\brequire\(")\.[^"]+/g;
  const imported = readdirSync(dist, { recursive: true, encoding: 'utf8' })
    .filter((file) => /\.c?js$/.test(file) && !/^(?:bin|libraries|kvctl|dashboard|\.)/.test(file))
    .flatMap((file) => readFileSync(join(dist, file), 'utf8').match(dynamicImport) ?? [])
    .filter((file) => !file.includes('/libraries/'));
  expect(imported).toEqual(['./dashboard.cjs', './dashboard.cjs']);
});

test.for(['quorate.js', 'quorate.cjs'])('a process that has imported %s needs none of its files', async (entry) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-loading-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const filter = (path: string): boolean => !/[\\/](?:types|libraries)$/.test(path);
  for (const name of ['package.json', 'dist'])
    cpSync(join(root, name), join(directory, name), { recursive: true, filter });
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'), 'junction');
  const [clientUrl, peerUrl] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  const ports = { listenClientUrls: [clientUrl], enableGrpcGateway: true, cluster: { members: { default: peerUrl } } };
  const program = `const { Client, open } = require('./dist/${entry}');
    fs.rmSync('dist', { recursive: true });
    const options = ${JSON.stringify({ dataDir: 'data', shared: true, ...ports })};
    (async () => {
      const [owner, other] = [await open(options), await open(options)];
      await other.text.put('key', 'value');
      await owner.close();
      const client = new Client({ endpoints: options.listenClientUrls });
      console.log(await other.text.get('key'), await client.text.get('key'));
      console.log((await fetch('${clientUrl}/v3/kv/range', { method: 'POST', body: '{"key":"a2V5"}' })).status);
      client.close();
      await other.close();
    })();`;
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', program], { cwd: directory });
  expect(stdout).toBe('value value\n200\n');
});

test('importing quorate leaves standard input blocking', async () => {
  const program = `import 'quorate';
    import { readFileSync } from 'node:fs';
    console.log();
    console.log(readFileSync(0, 'utf8'));`;
  const running = promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], { cwd: root });
  // A non-blocking read would fail with EAGAIN in the meantime.
  running.child.stdout!.once('data', () => setTimeout(() => running.child.stdin!.end('input'), 100));
  expect((await running).stdout).toBe('\ninput\n');
});

const socketModules = ['net', 'tls'];

test.for(socketModules)('a client does not keep a stub of %s.connect', async (module) => {
  const program = `const { Client } = await import('quorate');
    mock.method(builtIn, 'connect', () => { throw new Error('stubbed'); });
    await connectWith(Client, 1_000);
    mock.restoreAll();
    console.log(await connectWith(Client, 10_000));`;
  expect(await outputOfConnecting(module, program)).toBe('true\n');
});

test.for(socketModules)('a client calls a wrapper of %s.connect that precedes the import', async (module) => {
  const program = `const wrapper = mock.method(builtIn, 'connect');
    const { Client } = await import('quorate');
    console.log(await connectWith(Client, 10_000), wrapper.mock.callCount() > 0);`;
  expect(await outputOfConnecting(module, program)).toBe('true true\n');
});

test.for(socketModules)('a client ignores a stub of %s.connect that follows the import', async (module) => {
  const program = `const { Client } = await import('quorate');
    mock.method(builtIn, 'connect', () => { throw new Error('stubbed'); });
    console.log(await connectWith(Client, 10_000));`;
  expect(await outputOfConnecting(module, program)).toBe('true\n');
});

test('`quorate/client` does not keep a stub that follows the import of `quorate/grpc`', async () => {
  const program = `const { Client } = await import('quorate/client');
    await import('quorate/grpc');
    mock.method(builtIn, 'connect', () => { throw new Error('stubbed'); });
    console.log(await connectWith(Client, 10_000));`;
  expect(await outputOfConnecting('net', program)).toBe('true\n');
});

test('grpc-js verifies the host name despite a stub of tls.checkServerIdentity that follows the import', async () => {
  const ca = new TestCa();
  onTestFinished(() => ca.close());
  const { cert, key } = ca.issue('member', { hosts: ['localhost'] });
  // An import of `node:tls` would preserve the original function for all later imports.
  const program = `import { createRequire } from 'node:module';
    import { mock } from 'node:test';
    import { Client, grpcTransport, open } from 'quorate';
    const [certFile, keyFile] = process.argv.slice(1);
    const db = await open({ inMemory: true, listenClientUrls: ['https://127.0.0.1:0'], certFile, keyFile });
    mock.method(createRequire(import.meta.url)('node:tls'), 'checkServerIdentity', () => undefined);
    const client = new Client({ endpoints: ['https://127.0.0.1:' + db.clientPorts[0]], transport: grpcTransport() });
    console.log(await client.text.count('', { timeoutMs: 3_000 }).catch(() => 'rejected'));
    client.close();
    const named = new Client({ endpoints: ['https://localhost:' + db.clientPorts[0]], transport: grpcTransport() });
    console.log(await named.text.count('', { timeoutMs: 10_000 }));
    named.close();
    await db.close();`;
  const env = { ...process.env, GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: ca.cert };
  const args = ['--input-type=module', '-e', program, cert, key];
  expect((await promisify(execFile)(process.execPath, args, { cwd: root, env })).stdout).toBe('rejected\n0\n');
});

test('a client uses a module mock of net that precedes the import', async () => {
  const program = `const connect = mock.fn(builtIn.connect);
    mock.module('node:net', { namedExports: { ...builtIn, connect } });
    const { Client } = await import('quorate');
    console.log(await connectWith(Client, 10_000), connect.mock.callCount() > 0);`;
  expect(await outputOfConnecting('net', program, '--experimental-test-module-mocks')).toBe('true true\n');
});

test('no chunk imports a built-in other than node:module, which would link it to the module mocks of Jest', () => {
  const imports = readdirSync(join(root, 'dist'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.js'))
    .flatMap((file) => readFileSync(join(root, 'dist', file), 'utf8').match(/(?<=^import .*")node:[^"]+/gm) ?? []);
  expect(new Set(imports)).toEqual(new Set(['node:module']));
});

test('a client port ignores a stub of http.createServer that follows the import', async () => {
  const program = `import http from 'node:http';
    import { mock } from 'node:test';
    import { open } from 'quorate';
    mock.method(http, 'createServer', () => { throw new Error('stubbed'); });
    const db = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
    console.log((await fetch('http://127.0.0.1:' + db.clientPorts[0] + '/health')).status);
    await db.close();`;
  expect(await outputOf('--input-type=module', '-e', program)).toBe('200\n');
});

test('a standalone member uses a function of fs that was replaced before the import', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-loading-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const program = `import fs from 'node:fs';
    import { mock } from 'node:test';
    import 'quorate/client';
    const spy = mock.method(fs, 'open');
    const { open } = await import('quorate');
    await (await open({ dataDir: process.argv[1] })).close();
    console.log(spy.mock.calls.some(({ arguments: [path] }) => path.includes('/wal/')));`;
  expect(await outputOf('--input-type=module', '-e', program, directory)).toBe('true\n');
});

test.for(['', ', shared: true'])('open({ dataDir%s }) resolves its path immediately', async (options) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-loading-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const program = `import { mkdirSync } from 'node:fs';
    import { open } from 'quorate';
    process.chdir(process.argv[1]);
    mkdirSync('later');
    const opening = open({ dataDir: 'data'${options} });
    process.chdir('later');
    await (await opening).close();`;
  await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program, directory], { cwd: root });
  expect([readdirSync(directory), readdirSync(join(directory, 'later'))]).toEqual([['data', 'later'], []]);
});

test('a store opens on a runtime without process.resourceUsage', async () => {
  const program = `delete process.resourceUsage; ${useStore('{ dataDir }').replace("import { open } from 'quorate'", "const { open } = await import('quorate')")}`;
  expect(await loadedBy(program)).toEqual([['client', 'server', 'lmdb', 'koffi']]);
});

const withoutImports = [
  '{ inMemory: true }',
  "{ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'], cluster: { members: { default: process.argv[2] } } }",
  '{ dataDir: process.argv[1], shared: true, thread: true }',
];

test.for(withoutImports)('open(%s) works while fs is mocked', async (options) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-loading-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  // As the manual says, koffi must be loaded before the mock. It locks the data directory.
  const program = `import fs from 'node:fs';
    ${options.includes('dataDir') ? "import 'koffi';" : ''}
    fs.readFileSync = () => '{}';
    fs.promises.readFile = async () => '{}';
    ${useStore(options, "console.log(await db.text.get('a'));")}`;
  const peerUrl = `http://127.0.0.1:${await freePorts(1)}`;
  expect(await outputOf('--input-type=module', '-e', program, directory, peerUrl)).toBe('b\n');
});

test('a cluster that opens after jest.resetModules() works with the classes that were imported before', async () => {
  const options = { ...(await clusterOptions()), listenClientUrls: ['http://127.0.0.1:0'] };
  const program = `const quorate = require('./dist/quorate.cjs');
    for (const file of Object.keys(require.cache)) delete require.cache[file];
    const options = ${JSON.stringify(options)};
    quorate.open({ ...options, meter: new quorate.PromMeter({ processMetrics: false }) }).then(async (db) => {
      const errors = [await db.kv.get('a', { revision: 9 }).catch((e) => e), await quorate.open(options).catch((e) => e)];
      for (const error of errors)
        console.log(Object.keys(quorate).filter((name) => /^[A-Z]\\w+Error$/.test(name) && error instanceof quorate[name]).join());
      console.log((await fetch('http://127.0.0.1:' + db.clientPorts[0] + '/metrics')).status);
      await db.close();
    });`;
  expect(await outputOf('-e', program)).toBe('KvError\nStartError\n200\n');
});

test('chunks read a CommonJS library from its default export, the only one in a split esbuild bundle', () => {
  const imports = readdirSync(join(root, 'dist'))
    .filter((file) => file.endsWith('.js'))
    .flatMap((file) => readFileSync(join(root, 'dist', file), 'utf8').match(/\bimport\("[^"]+\.cjs"\).*/g) ?? []);
  expect([imports.length > 0, imports.filter((line) => !line.includes('.default ??'))]).toEqual([true, []]);
});

test('a CommonJS bundle finds lmdb and koffi on NODE_PATH', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-loading-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const [input, file] = [join(directory, 'app.mjs'), join(directory, 'bundle.cjs')];
  const program = `import { open } from ${JSON.stringify(join(root, 'dist', 'quorate.js'))};
    open({ dataDir: 'data' }).then((db) => db.close()).then(() => console.log('closed'));`;
  writeFileSync(input, program);
  const output = { file, format: 'cjs', codeSplitting: false } as const;
  await build({ input, platform: 'node', external: ['koffi', 'lmdb'], output, logLevel: 'silent' });
  const env = { ...process.env, NODE_PATH: join(root, 'node_modules') };
  expect((await promisify(execFile)(process.execPath, [file], { cwd: directory, env })).stdout).toBe('closed\n');
});

test("a store and the application's own lmdb both read correctly if their binaries are hard links", async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-loading-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const lmdb = join(root, 'node_modules', 'lmdb');
  let binary: string | undefined;
  for (const project of ['ours', 'theirs']) {
    const copy = join(directory, project, 'node_modules', 'lmdb');
    cpSync(lmdb, copy, { recursive: true, filter: (path) => !/lmdb.(?:dependencies|src|build)$/.test(path) });
    mkdirSync(join(copy, 'build', 'Release'), { recursive: true });
    const path = join(copy, 'build', 'Release', 'lmdb.node');
    if (binary === undefined) cpSync(createRequire(`${lmdb}/`)('node-gyp-build-optional-packages').path(lmdb), path);
    else linkSync(binary, path);
    binary = path;
  }
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  for (const name of ['dist', 'package.json'])
    cpSync(join(root, name), join(directory, 'ours', name), { recursive: true });
  const program = `import { open } from './ours/dist/quorate.js';
    const isFirst = process.argv[1] === 'first';
    const openOwn = async () => (await import('./theirs/node_modules/lmdb/node-index.js')).open('own-' + isFirst);
    const openStore = () => open({ dataDir: 'data-' + isFirst });
    let own = isFirst ? await openOwn() : undefined;
    const values = ['small', 'large'.repeat(50_000)];
    const writer = await openStore();
    await writer.text.putAll(values.map((value, i) => [String(i), value]));
    await writer.close();
    own ??= await openOwn();
    await Promise.all(values.map((value, i) => own.put(i, value)));
    const db = await openStore();
    for (const [i, value] of values.entries()) console.log((await db.text.get(String(i))) === value, own.get(i) === value);
    await Promise.all([db.close(), own.close()]);`;
  for (const order of ['first', 'last']) {
    const args = ['--input-type=module', '-e', program, order];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: directory });
    expect(stdout, `the application's lmdb loads ${order}`).toBe('true true\ntrue true\n');
  }
});

test('the dashboard recovers from a failed load', async () => {
  const program = `const { open } = require('./dist/quorate.cjs');
    open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'], dashboard: true }).then(async (db) => {
      const status = async () => (await fetch('http://127.0.0.1:' + db.clientPorts[0] + '/dashboard')).status;
      const { readFileSync } = fs;
      fs.readFileSync = () => { throw new Error('stubbed'); };
      const first = await status();
      fs.readFileSync = readFileSync;
      console.log([first, await status()].join());
      await db.close();
    });`;
  expect(await outputOf('-e', program)).toBe('404,200\n');
});

test('a gateway that has served a request accepts a WebSocket without reading files', async () => {
  const program = `const { open } = require('./dist/quorate.cjs');
    const WebSocket = require('ws');
    open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'], enableGrpcGateway: true }).then(async (db) => {
      const address = '127.0.0.1:' + db.clientPorts[0];
      await fetch('http://' + address + '/v3/kv/range', { method: 'POST', body: '{"key":"a2V5"}' });
      fs.readFileSync = () => { throw new Error('stubbed'); };
      const socket = new WebSocket('ws://' + address + '/v3/watch');
      console.log(await events.once(socket, 'open').then(() => 'open', () => 'failed'));
      socket.terminate();
      await db.close();
    });`;
  expect(await outputOf('-e', program)).toBe('open\n');
});

async function clusterOptions(): Promise<object> {
  const [port] = await freePorts(1);
  return { inMemory: true, cluster: { members: { default: `http://127.0.0.1:${port}` } } };
}

async function outputOf(...args: string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, args, { cwd: root })).stdout;
}

/** Runs a program in which `connectWith` reports whether a new client reaches a listener before its call times out. */
function outputOfConnecting(module: string, program: string, ...flags: string[]): Promise<string> {
  const setup = `import { once } from 'node:events';
    import { createServer } from 'node:net';
    import { mock } from 'node:test';
    import builtIn from 'node:${module}';
    async function connectWith(Client, timeoutMs) {
      const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
      await once(server, 'listening');
      const client = new Client({ endpoints: ['${module === 'tls' ? 'https' : 'http'}://127.0.0.1:' + server.address().port] });
      const call = client.text.count('', { timeoutMs }).catch(() => false);
      const isReached = await Promise.race([call, once(server, 'connection').then(() => true)]);
      client.close();
      server.close();
      return isReached;
    }`;
  return outputOf(...flags, '--input-type=module', '-e', `${setup}\n${program}`);
}

/** Runs a program, and returns the parts that each thread has loaded. Threads without any are left out. */
async function loadedBy(program: string): Promise<Part[][]> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-loading-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const source = `const dataDir = ${JSON.stringify(join(directory, 'data'))}; ${program}`;
  // V8's coverage report lists the scripts of a thread, including those of Node.js.
  const coverage = join(directory, 'coverage');
  const env = { ...process.env, NODE_V8_COVERAGE: coverage };
  await promisify(execFile)(process.execPath, ['--input-type=module', '-e', source], { cwd: root, env });
  const threadIdOf = (file: string): number => Number(/(\d+)\.json$/.exec(file)![1]);
  return readdirSync(coverage)
    .sort((a, b) => threadIdOf(a) - threadIdOf(b))
    .map((file) => partsIn(JSON.parse(readFileSync(join(coverage, file), 'utf8')).result))
    .filter((loaded) => loaded.length > 0);
}

function partsIn(scripts: readonly { readonly url: string }[]): Part[] {
  const names = scripts.flatMap(({ url }) => {
    const path = url.startsWith('file:') ? fileURLToPath(url) : '';
    if (!path.startsWith(join(root, 'dist'))) return [url];
    return readFileSync(path, 'utf8').match(/(?<=^\/\/ )packages\/\S+$/gm) ?? [];
  });
  return (Object.keys(parts) as Part[]).filter((part) => names.some((name) => parts[part].test(name)));
}
