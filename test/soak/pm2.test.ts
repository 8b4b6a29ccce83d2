/** Installs PM2 and the packed package, and runs the PM2 template as its README describes. */
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { needs } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';
import { recentNode } from '../support/deploy/templates.ts';
import { freePorts } from '../support/ports.ts';
import { waitFor } from '../support/servers/kvd-process.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));

test('survives a reload, a crash and a failed open', needs('Node.js 24', recentNode !== undefined), async () => {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-pm2-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const app = join(folder, 'app');
  const [port] = await freePorts(1);
  const env = {
    ...process.env,
    PATH: [dirname(recentNode!), join(app, 'node_modules', '.bin'), process.env['PATH']].join(delimiter),
    PM2_HOME: join(folder, 'pm2'),
    // Disables PM2's check for updates.
    PM2_DISCRETE_MODE: 'true',
    PM2_DISABLE_VERSION_CHECK: 'true',
    HOST: '127.0.0.1',
    PORT: String(port),
  };
  const runIn = async (cwd: string, program: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd, env })).stdout.trim();
  const run = runIn.bind(undefined, app);
  const take = async (): Promise<number> => {
    const response = await fetch(`http://127.0.0.1:${port}/tickets`, {
      method: 'POST',
      headers: { connection: 'close' },
    });
    return ((await response.json()) as { number: number }).number;
  };
  const ownerPid = (): number => JSON.parse(readFileSync(join(app, 'data', 'lock'), 'utf8')).pid;

  cpSync(join(root, 'examples', 'templates', 'pm2'), app, { recursive: true });
  const tarball = await runIn(root, 'npm', 'pack', '--ignore-scripts', '--silent', '--pack-destination', app);
  const quietly = ['--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund'];
  await run('npm', 'install', ...quietly, `./${tarball}`, 'pm2@7.0.4');
  await run('npm', 'test');
  onTestFinished(async () => void (await run('pm2', 'kill')));
  await run('pm2', 'start', 'ecosystem.config.cjs');

  const numbers = [await take()];
  const firstOwner = ownerPid();
  let isReloading = true;
  const load = async (): Promise<void> => {
    while (isReloading) numbers.push(await take());
  };
  await Promise.all([load(), load(), run('pm2', 'reload', 'tickets').finally(() => (isReloading = false))]);
  expect(numbers.sort((a, b) => a - b)).toEqual(numbers.map((_, index) => index + 1));

  const secondOwner = ownerPid();
  expect(secondOwner).not.toBe(firstOwner);
  process.kill(secondOwner, 'SIGKILL');
  await waitFor('a takeover', 30_000, async () => {
    const last = await run('kvctl', '--data-dir', 'data', 'get', 'last-ticket', '--print-value-only').catch(() => '');
    return last === String(numbers.length) || undefined;
  });
  await run('node', 'src/reset.ts');
  expect(await take()).toBe(1);

  // A file in place of the data directory makes `open` reject, as a full disk does.
  await run('pm2', 'stop', 'tickets');
  rmSync(join(app, 'data'), { recursive: true });
  writeFileSync(join(app, 'data'), '');
  await run('pm2', 'flush');
  await run('pm2', 'start', '0', '--listen-timeout', '1000');
  await waitFor('the process to exit', 30_000, async () => {
    return readFileSync(join(env.PM2_HOME, 'pm2.log'), 'utf8').includes('exited with code') || undefined;
  });
  rmSync(join(app, 'data'));
  expect(await waitFor('a restart', 30_000, () => take().catch(() => undefined))).toBe(1);
});
