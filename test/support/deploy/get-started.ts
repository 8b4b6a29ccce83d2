/** Follows the README's "Get started" section literally, in a project that has the package installed. */
import { execFile, type SpawnSyncReturns, spawn, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { freePorts } from '../ports.ts';
import { root } from '../root.ts';
import { waitFor } from '../servers/kvd-process.ts';
import type { ExampleStage } from './example-checks.ts';

const run = promisify(execFile);

const { downloadCertificates, ...ownEnv } = process.env;
/** Passes this host's CA certificates to npm, and disables needless registry requests. */
export const env: NodeJS.ProcessEnv = {
  ...ownEnv,
  ...(downloadCertificates === undefined ? {} : { NODE_EXTRA_CA_CERTS: downloadCertificates }),
  npm_config_audit: 'false',
  npm_config_fund: 'false',
  npm_config_prefer_offline: 'true',
};

export const readme: string = readFileSync(join(root, 'README.md'), 'utf8');
const getStarted = /^## Get started\n([\s\S]*?)^## /m.exec(readme)![1]!;

/** The shell commands and the programs in that section. */
const [installLines, , talk, serve] = blocks('sh') as [string, string, string, string];
const [firstProgram, jobProgram] = blocks('js') as [string, string];

/** The commands that pack a checkout and install it in `../my-app`. */
export const install: string = installLines;

export const threadProgram = `
open({ dataDir: 'threaded', thread: true }).then(async (db) => {
  await db.text.put('hello', 'world');
  console.log(await db.text.get('hello'));
  await db.close();
});
`;

/** Runs lines in a shell that stops at the first failure. Returns their output. */
export async function runShell(lines: string, cwd: string, more: NodeJS.ProcessEnv = {}): Promise<string> {
  const { stdout } = await run('sh', ['-ec', lines], { cwd, env: { ...env, ...more }, maxBuffer: 2 ** 26 });
  return stdout;
}

/** Runs the default Node.js, as the README's commands do. This worker may run on a newer one. */
export function node(app: string, ...args: string[]): SpawnSyncReturns<string> {
  return spawnSync('node', args, { cwd: app, encoding: 'utf8' });
}

/** Runs `body` while the installed kvd runs, started as in the README. */
export async function besideKvd(app: string, body: (stage: ExampleStage) => Promise<void>): Promise<void> {
  const [client, peer] = await freePorts(2);
  const endpoint = `127.0.0.1:${client}`;
  const elsewhere = {
    KVD_LISTEN_CLIENT_URLS: `http://${endpoint}`,
    KVD_ADVERTISE_CLIENT_URLS: `http://${endpoint}`,
    KVD_LISTEN_PEER_URLS: `http://127.0.0.1:${peer}`,
  };
  // Uses a process group, because npx exits without stopping its child.
  const daemon = spawn('sh', ['-c', serve], {
    cwd: app,
    env: { ...env, ...elsewhere },
    detached: true,
    stdio: 'ignore',
  });
  try {
    const health = (): Promise<Response | undefined> => fetch(`http://${endpoint}/health`).catch(() => undefined);
    await waitFor('the installed kvd', 60_000, async () => (await health())?.ok || undefined);
    // The program behind `npx --no -- kvctl`. Calling it directly avoids npm's startup time.
    const program = join(app, 'node_modules', '.bin', 'kvctl');
    const kvctl = (...args: string[]): Promise<string> =>
      run(program, [`--endpoints=${endpoint}`, ...args], { cwd: app }).then(({ stdout }) => stdout);
    await body({ folder: app, endpoint, kvctl });
  } finally {
    const ended = new Promise((resolve) => daemon.once('exit', resolve));
    process.kill(-daemon.pid!);
    await ended;
  }
}

/** Follows the rest of the section, once the package is installed in `app`. */
export async function followReadme(app: string): Promise<void> {
  const [, file, command] = /Save the program above as `(.+?)`, and run `(.+?)`/.exec(getStarted)!;
  const outputOf = (program: string): Promise<{ stdout: string; stderr: string }> => {
    writeFileSync(join(app, file!), program);
    return run('sh', ['-ec', `exec ${command}`], { cwd: app, env, timeout: 60_000 });
  };
  expect(await outputOf(firstProgram)).toEqual({ stdout: 'hello\n', stderr: '' });
  expect(await outputOf(jobProgram)).toEqual({
    stdout: "sent a receipt for 30\n[ '1', { customer: 'ada', total: 30 } ]\n",
    stderr: '',
  });
  await besideKvd(app, async ({ endpoint }) => {
    expect(await runShell(talk, app, { KVCTL_ENDPOINTS: endpoint })).toBe('OK\nhello\nworld\n');
    expect((await fetch(`http://${endpoint}/dashboard`)).status).toBe(200);
    const clientProgram = blocks('js').find((code) => code.includes('new Client'))!;
    writeFileSync(join(app, 'client.mjs'), clientProgram.replace(/\['127.*'\]/, `['${endpoint}']`));
    expect(await runShell('node client.mjs', app)).toBe('hello\n');
  });
}

/** Runs a member in a thread with `import`, and with `require` of both builds. */
export function expectThreadToRun(app: string): void {
  const [imported, required] = ["import { open } from 'quorate';", "const { open } = require('quorate');"];
  writeFileSync(join(app, 'thread.mjs'), imported + threadProgram);
  writeFileSync(join(app, 'thread.cjs'), required + threadProgram);
  for (const args of [['thread.mjs'], ['thread.cjs'], ['--no-experimental-require-module', 'thread.cjs']])
    expect(node(app, ...args), args.join(' ')).toMatchObject({ status: 0, stderr: '', stdout: 'world\n' });
}

function blocks(language: string): string[] {
  return [...getStarted.matchAll(/^```(\w+)\n([\s\S]*?)^```$/gm)]
    .filter((match) => match[1] === language)
    .map((match) => match[2]!);
}
