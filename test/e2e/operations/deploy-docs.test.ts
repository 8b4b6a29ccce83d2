/** Follows docs/deploy.md literally, with three loopback addresses in place of three hosts. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, expect, onTestFailed, test } from 'vitest';
import { commandPath } from '../../support/cli/command-path.ts';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { waitFor } from '../../support/servers/kvd-process.ts';

const page = readFileSync(join(root, 'docs', 'deploy.md'), 'utf8');
const [certificates, member, firstKey] = [...page.matchAll(/^```sh\n([\s\S]*?)^```$/gm)].map((match) => match[1]!);

const directory = mkdtempSync(join(tmpdir(), 'quorate-deploy-docs-'));
const started: ChildProcess[] = [];
let ports: number[];
let path: string;
beforeAll(async () => {
  ports = await freePorts(3);
  path = commandPath(join(directory, 'bin'));
});
afterAll(async () => {
  for (const child of started) child.kill('SIGTERM');
  await Promise.all(started.map((child) => child.exitCode ?? new Promise((resolve) => child.once('exit', resolve))));
  rmSync(directory, { recursive: true, force: true });
});

/** Maps the page's addresses and ports to local ones. */
function here(text: string): string {
  const places = text.replaceAll('10.0.0.', '127.0.1.');
  // One pass, because a local port such as 23801 begins with one of the page.
  return places.replaceAll(/:(2379|2380|2381)\b/g, (_, port) => `:${ports[port - 2379]}`);
}

function environment(): NodeJS.ProcessEnv {
  return { ...process.env, PATH: path };
}

function run(commands: string): { readonly status: number | null; readonly stdout: string; readonly stderr: string } {
  const options = { cwd: directory, env: environment(), encoding: 'utf8' } as const;
  return spawnSync('/bin/sh', ['-ec', here(commands)], options);
}

const hasOpenssl = spawnSync('openssl', ['version']).status === 0;

test('the commands of docs/deploy.md create a cluster with TLS', needs('openssl', hasOpenssl), async () => {
  let logs = '';
  onTestFailed(() => console.error(logs));
  // All loopback connections come from 127.0.0.1.
  expect(run(certificates!.replaceAll(/IP:\S+/g, '$&,IP:127.0.0.1'))).toMatchObject({ status: 0 });
  for (const n of [1, 2, 3]) {
    // The members share one directory here, so each needs its own config file and data directory.
    const own = here(member!)
      .replace(/^n=1$/m, `n=${n}`)
      .replaceAll('kvd.yml', `kvd${n}.yml`)
      .replace('data-dir: data', `data-dir: data${n}`)
      .replace(/^kvd /m, 'exec kvd ');
    const child = spawn('/bin/sh', ['-ec', own], { cwd: directory, env: environment() });
    for (const output of [child.stdout, child.stderr]) output.on('data', (text) => (logs += `m${n}: ${text}`));
    started.push(child);
  }
  const untilHealth = firstKey!.slice(0, firstKey!.indexOf('kvctl put'));
  await waitFor('three healthy members', 60_000, async () => (run(untilHealth).status === 0 ? true : undefined));
  const { status, stdout } = run(firstKey!);
  expect(status).toBe(0);
  expect(stdout.match(/ is healthy: /g)).toHaveLength(3);
  expect(stdout).toMatch(/\nOK\nhello\nworld\n$/);
  const [readiness] = /http:\S+readyz/.exec(page)!;
  expect((await fetch(here(readiness))).status).toBe(200);
});
