/** Tests what each setup loads, in each of its threads. See docs/internals/loading.md. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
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
  'h2 client': /^packages\/rpc\/src\/h2\/client\//,
  'h2 server': /^packages\/rpc\/src\/h2\/grpc-server\.ts$/,
  peers: /^packages\/server\/src\/peers\/grpc-peer-transport\.ts$/,
  fleet: /^packages\/fleet\/src\/fleet-replica\.ts$/,
  ports: /^packages\/runtime\/src\/serving\/member-server\.ts$/,
  tls: /^node:tls$/,
  http: /^node:http$/,
  undici: /^node:internal\/deps\/undici\//,
};
type Part = keyof typeof parts;
/** The built-ins that `quorate` loads in order to copy their functions. */
const copied: Part[] = ['tls', 'http'];

const useStore = (options: string, more = ''): string => `import { open } from 'quorate';
  const db = await open(${options});
  await db.text.put('a', 'b');
  await db.text.get('a');
  ${more}
  await db.close();`;

test('`quorate/client` loads only the client, and `quorate` adds the server', async () => {
  expect(await loadedBy("import 'quorate/client';")).toEqual([['client']]);
  expect(await loadedBy("import 'quorate';")).toEqual([['client', 'server', ...copied]]);
});

test('a standalone member loads no transport', async () => {
  expect(await loadedBy(useStore('{ dataDir }'))).toEqual([['client', 'server', 'lmdb', ...copied]]);
  expect(await loadedBy(useStore('{ inMemory: true }'))).toEqual([['client', 'server', ...copied]]);
});

test('code that loads on first use does not keep the stub of a built-in', async () => {
  const [port] = await freePorts(1);
  const program = `import { mock } from 'node:test';
    import net from 'node:net';
    import { Client, open } from 'quorate';
    const endpoints = ['http://127.0.0.1:${port}'];
    const member = await open({ inMemory: true, listenClientUrls: endpoints });
    const count = (timeoutMs, client = new Client({ endpoints })) =>
      client.text.count('', { timeoutMs }).finally(() => client.close());
    mock.method(net, 'connect', () => { throw new Error('stubbed'); });
    await count(1_000).catch(() => {});
    mock.restoreAll();
    console.log(await count(10_000));
    await member.close();`;
  expect(await outputOf('--input-type=module', '-e', program)).toBe('0\n');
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

test.for(socketModules)('`quorate/client` calls a wrapper of %s.connect that follows the import', async (module) => {
  const program = `const { Client } = await import('quorate/client');
    const wrapper = mock.method(builtIn, 'connect');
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
    import { Client, open } from 'quorate';
    const [certFile, keyFile] = process.argv.slice(1);
    const db = await open({ inMemory: true, listenClientUrls: ['https://127.0.0.1:0'], certFile, keyFile });
    mock.method(createRequire(import.meta.url)('node:tls'), 'checkServerIdentity', () => undefined);
    const client = new Client({ endpoints: ['https://127.0.0.1:' + db.clientPorts[0]] });
    console.log(await client.text.count('', { timeoutMs: 3_000 }).catch(() => 'rejected'));
    client.close();
    const named = new Client({ endpoints: ['https://localhost:' + db.clientPorts[0]] });
    console.log(await named.text.count('', { timeoutMs: 10_000 }));
    named.close();
    await db.close();`;
  // This variable selects grpc-js.
  const env = { ...process.env, GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: ca.cert };
  const args = ['--input-type=module', '-e', program, cert, key];
  expect((await promisify(execFile)(process.execPath, args, { cwd: root, env })).stdout).toBe('rejected\n0\n');
});

test('`quorate` does not keep a stub that follows the import of `quorate/testing`', async () => {
  const program = `await import('quorate/testing');
    const { exportsOf } = await import('./dist/${loaderFile()}');
    mock.method(builtIn, 'connect');
    await import('quorate');
    mock.restoreAll();
    console.log(exportsOf('node:net').connect === builtIn.connect);`;
  expect(await outputOfConnecting('net', program)).toBe('true\n');
});

test('a client uses a module mock of net that precedes the import', async () => {
  const program = `const connect = mock.fn(builtIn.connect);
    mock.module('node:net', { namedExports: { ...builtIn, connect } });
    const { Client } = await import('quorate');
    console.log(await connectWith(Client, 10_000), connect.mock.callCount() > 0);`;
  expect(await outputOfConnecting('net', program, '--experimental-test-module-mocks')).toBe('true true\n');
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

test('`quorate` copies every built-in whose functions a chunk keeps', async () => {
  const ids = readdirSync(join(root, 'dist'))
    .filter((file) => file.endsWith('.js') && !['kvd.js', 'testing.js'].includes(file))
    .flatMap((file) => readFileSync(join(root, 'dist', file), 'utf8').match(/(?<=exportsOf\(")[^"]+/g) ?? []);
  const program = `import 'quorate';
    import { exportsOf, load } from './dist/${loaderFile()}';
    console.log(process.argv.slice(1).filter((id) => exportsOf(id) === load(id)));`;
  expect(ids).toContain('node:tls');
  expect(await outputOf('--input-type=module', '-e', program, ...new Set(ids))).toBe('[]\n');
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

test('with `thread`, only the worker loads lmdb', async () => {
  expect(await loadedBy(useStore('{ dataDir, thread: true }'))).toEqual([
    ['client', 'server', ...copied],
    ['client', 'server', 'lmdb'],
  ]);
});

test('`shared` adds HTTP/2, and its client only if another handle is the owner', async () => {
  const options = '{ dataDir, shared: true, thread: true }';
  const worker = ['client', 'server', 'lmdb', 'h2 server'];
  expect(await loadedBy(useStore(options))).toEqual([['client', 'server', ...copied], worker]);
  expect(await loadedBy(useStore(options, `await (await open(${options})).close();`))).toEqual([
    ['client', 'server', 'h2 client', ...copied],
    worker,
  ]);
});

test('client ports and a cluster each load their own part of the network stack', async () => {
  const [port] = await freePorts(1);
  expect(await loadedBy(useStore("{ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] }"))).toEqual([
    ['client', 'server', 'h2 server', 'ports', ...copied],
  ]);
  const cluster = `{ members: { default: 'http://127.0.0.1:${port}' } }`;
  expect(await loadedBy(useStore(`{ inMemory: true, cluster: ${cluster} }`))).toEqual([
    ['client', 'server', 'h2 client', 'h2 server', 'peers', 'fleet', ...copied],
  ]);
});

test.for(['', ', shared: true'])('open({ dataDir%s }) resolves its path before it loads anything', async (options) => {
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

test('no chunk imports a name from a built-in, which fails to link on a runtime that lacks it', () => {
  const chunks = readdirSync(join(root, 'dist')).filter((file) => file.endsWith('.js'));
  const imports = chunks.flatMap(
    (file) => readFileSync(join(root, 'dist', file), 'utf8').match(/^import .*\{.* from "node:(?!module).*/gm) ?? [],
  );
  expect([chunks.length > 0, imports]).toEqual([true, []]);
});

test('a store opens on a runtime without process.resourceUsage', async () => {
  const program = `delete process.resourceUsage; ${useStore('{ dataDir }').replace("import { open } from 'quorate'", "const { open } = await import('quorate')")}`;
  expect(await loadedBy(program)).toEqual([['client', 'server', 'lmdb', ...copied]]);
});

const withoutImports = ['{ inMemory: true }', '{ dataDir: process.argv[1], shared: true, thread: true }'];

test.for(withoutImports)('open(%s) works while fs is mocked', async (options) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-loading-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const program = `import fs from 'node:fs';
    fs.readFileSync = () => '{}';
    fs.promises.readFile = async () => '{}';
    ${useStore(options, "console.log(await db.text.get('a'));")}`;
  expect(await outputOf('--input-type=module', '-e', program, directory)).toBe('b\n');
});

test('a cluster that loads after jest.resetModules() works with the classes that were imported before', async () => {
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

test('a bundler sees the cluster as a static import, which Rollup runs before a top-level await', async () => {
  const { output } = await build({
    input: join(root, 'dist', 'quorate.js'),
    platform: 'node',
    resolve: { conditionNames: ['module', 'import', 'node'] },
    external: (id) => /(?<!\/quorate|\/cluster)\.c?js$/.test(id),
    write: false,
  });
  expect(output[0].moduleIds).toContain(join(root, 'dist', 'cluster.js'));
});

test('chunks read a CommonJS library from its default export, the only one in a split esbuild bundle', () => {
  const imports = readdirSync(join(root, 'dist'))
    .filter((file) => file.endsWith('.js'))
    .flatMap((file) => readFileSync(join(root, 'dist', file), 'utf8').match(/\bimport\("[^"]+\.cjs"\).*/g) ?? []);
  expect([imports.length > 0, imports.filter((line) => !line.includes('.default ??'))]).toEqual([true, []]);
});

async function clusterOptions(): Promise<object> {
  const [port] = await freePorts(1);
  return { inMemory: true, cluster: { members: { default: `http://127.0.0.1:${port}` } } };
}

function loaderFile(): string {
  return readdirSync(join(root, 'dist')).find((file) => file.startsWith('built-ins-'))!;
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
    // This variable would select grpc-js.
    delete process.env.GRPC_DEFAULT_SSL_ROOTS_FILE_PATH;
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
