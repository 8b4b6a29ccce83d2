/**
 * Rolls the Fastify template out onto empty disks five times, with real processes and no operator.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { copyTemplate, runInContainers } from '../support/deploy/templates.ts';
import { needsNetworkHosts } from '../support/network/network-hosts.ts';
import { tally } from '../support/tally.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const rollouts = 5;

test('surge deployments onto empty disks lose no write', needsNetworkHosts(), async () => {
  const app = mkdtempSync(join(tmpdir(), 'quorate-surge-'));
  onTestFinished(() => rmSync(app, { recursive: true, force: true }));
  const run = async (cwd: string, program: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd })).stdout.trim();
  const tarball = await run(root, 'npm', 'pack', '--ignore-scripts', '--silent', '--pack-destination', app);
  writeFileSync(join(app, 'package.json'), '{}');
  await run(app, 'npm', 'install', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund', `./${tarball}`);

  const report = await runInContainers('surge-hosts.mjs', copyTemplate(app, 'fastify'), String(rollouts));

  const { acknowledged, failedWrites } = report as { acknowledged: number; failedWrites: number };
  tally({ rollouts, 'acknowledged writes': acknowledged, 'failed requests': failedWrites });
  expect(report).toMatchObject({ lost: [], exitCodes: Array(3 * rollouts).fill(0) });
  expect(acknowledged).toBeGreaterThan(10 * rollouts);
});
