/** Installs Next.js and the packed package, and runs the application from the manual. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../support/ports.ts';
import { waitFor } from '../support/servers/kvd-process.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const run = promisify(execFile);
const folder = mkdtempSync(join(tmpdir(), 'quorate-nextjs-'));
const app = join(folder, 'app');
const next = join(app, 'node_modules', 'next', 'dist', 'bin', 'next');
const { NODE_ENV: _ofVitest, ...ownEnv } = process.env;
const env = { ...ownEnv, NEXT_TELEMETRY_DISABLED: '1' };

const manual = readFileSync(join(root, 'docs', 'frameworks.md'), 'utf8');
const listing = (file: string): string => manual.split(`// ${file}\n`)[1]!.split('```')[0]!;
const [configFile, routeFile] = ['next.config.mjs', 'app/visits/route.js'];
const config = listing(configFile).replace('{\n', "{\n  output: 'standalone',\n");
const route = listing(routeFile);

interface Server {
  /** Requests the route, and returns the body of the response. */
  visit(): Promise<string>;
  /** Resolves when the server has logged this text. */
  logs(text: string): Promise<unknown>;
}

beforeAll(async () => {
  mkdirSync(join(app, 'app', 'visits'), { recursive: true });
  writeFileSync(join(app, 'package.json'), '{ "private": true }');
  const pack = ['pack', '--ignore-scripts', '--silent', '--pack-destination', folder];
  const tarball = join(folder, (await run('npm', pack, { cwd: root })).stdout.trim());
  const options = ['--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund'];
  await run('npm', ['install', ...options, tarball, 'next@16.5.3', 'react@19', 'react-dom@19'], { cwd: app, env });
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Starts a server with a new data directory, and kills it when the test ends. */
async function serve(cwd: string, ...args: string[]): Promise<Server> {
  const [port] = await freePorts(1);
  const own = { HOSTNAME: '127.0.0.1', PORT: String(port), DATA_DIR: mkdtempSync(join(folder, 'data-')) };
  // Uses a process group, because `next dev` serves from a child process.
  const server = spawn(process.execPath, args, { cwd, env: { ...env, ...own }, detached: true });
  const closed = once(server, 'close');
  onTestFinished(async () => {
    if (server.exitCode === null) process.kill(-server.pid!, 'SIGKILL');
    await closed;
  });
  let output = '';
  for (const stream of [server.stdout, server.stderr]) {
    stream.on('data', (text) => {
      output += text;
    });
  }
  const logs = (text: string): Promise<unknown> =>
    waitFor(text, 60_000, async () => output.includes(text) || undefined).catch((cause: unknown) => {
      throw new Error(`the server logged: ${output}`, { cause });
    });
  await logs('Ready');
  return { logs, visit: async () => (await fetch(`http://127.0.0.1:${port}/visits`)).text() };
}

/** Builds the application, and runs the standalone server away from the project's packages. */
async function deploy(settings: string): Promise<Server> {
  writeFileSync(join(app, configFile), settings);
  writeFileSync(join(app, routeFile), route);
  await run(process.execPath, [next, 'build'], { cwd: app, env });
  const deployed = join(mkdtempSync(join(folder, 'deployed-')), 'standalone');
  renameSync(join(app, '.next', 'standalone'), deployed);
  return serve(deployed, 'server.js');
}

test('the standalone server works with the documented settings', async () => {
  const server = await deploy(config);
  expect([await server.visit(), await server.visit()]).toEqual(['1', '2']);
});

test('the error without serverExternalPackages names it', async () => {
  const [line, setting] = /^ *(serverExternalPackages.*),$/m.exec(config)!;
  const server = await deploy(config.replace(line, ''));
  await server.visit();
  await server.logs(`set ${setting}`);
});

test('next dev keeps the member across reloads, and explains a second open', async () => {
  writeFileSync(join(app, configFile), config);
  writeFileSync(join(app, routeFile), route);
  const server = await serve(app, next, 'dev', '--hostname', '127.0.0.1');
  expect(await server.visit()).toBe('1');

  writeFileSync(join(app, routeFile), route.replace('count + 1', 'count + 1000'));
  await waitFor('the reload', 60_000, async () => Number(await server.visit()) > 1_000 || undefined);

  writeFileSync(join(app, routeFile), route.replace('globalThis.db ??= ', '').replace(', shared: true', ''));
  await waitFor('the failure', 60_000, async () => !(Number(await server.visit()) > 0) || undefined);
  await server.logs('globalThis.db ??= open(options)');
});
