/** Runs docs/quickstart.md with free ports, and compares the output with what the page shows. */
import { spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';
import { commandPath } from '../support/command-path.ts';
import { waitFor } from '../support/kvd-process.ts';
import { freePorts } from '../support/ports.ts';

const page = readFileSync(new URL('../../docs/quickstart.md', import.meta.url), 'utf8');

test('the commands of docs/quickstart.md print what the page shows', needs('cat'), async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-quickstart-'));
  const ports = await freePorts(6);
  // The page derives ports from the member number; `eval` looks them up instead.
  const text = page
    .replaceAll(/\$\{1\}(2379|2380)/g, (_, port) => `$(eval echo \\$p\${1}${port})`)
    .replaceAll(/:([123]23(?:79|80))/g, ':$$p$1');
  const variables = ['12379', '12380', '22379', '22380', '32379', '32380'].map((name, i) => [
    `p${name}`,
    `${ports[i]}`,
  ]);
  const env = { ...process.env, ...Object.fromEntries(variables), PATH: commandPath(join(directory, 'bin')) };
  const blocks = (language: string): string[] =>
    [...text.matchAll(new RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\`$`, 'gm'))].map((match) => match[1]!);
  const [, start, stop] = blocks('sh') as [string, string, string];
  const definitions = start.replace(/^member 1;.*$/m, '');
  const run = (script: string) => spawnSync('/bin/sh', ['-ec', script], { cwd: directory, env, encoding: 'utf8' });
  const isHealthy = (endpoint: string): boolean => run(`kvctl endpoint health --endpoints ${endpoint}`).status === 0;
  onTestFinished(() => {
    run(stop.replace('kill', 'kill -9'));
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  });

  run(start);
  const endpoints = /KVCTL_ENDPOINTS=(.*)/.exec(start)![1]!;
  await waitFor('three healthy members', 60_000, async () => isHealthy(endpoints) || undefined);
  const steps = [
    ...blocks('console')
      .join('')
      .matchAll(/^\$ (.*)\n((?:[^$].*\n)*)/gm),
  ];
  expect(steps).toHaveLength(7);
  for (const [, command = '', shown = ''] of steps) {
    const script = `${definitions}\n${command.replace(/^kvctl/, 'exec kvctl')}`;
    const child = spawn('/bin/sh', ['-ec', script], { cwd: directory, env, stdio: ['ignore', 'pipe', 'inherit'] });
    let printed = '';
    for await (const chunk of child.stdout.setEncoding('utf8')) {
      printed += chunk;
      // A watch does not exit.
      if (printed === shown) break;
    }
    child.kill();
    expect(printed, command).toBe(shown);
  }
});
