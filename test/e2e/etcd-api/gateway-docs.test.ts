/**
 * Runs the examples of docs/gateway.md in order on a new member, and compares their output with the
 * page.
 */
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { calm, KvdCluster } from '../../support/servers/kvd-process.ts';

const page = readFileSync(new URL('../../../docs/gateway.md', import.meta.url), 'utf8');

let cluster: KvdCluster;
beforeAll(async () => {
  cluster = await KvdCluster.start(1, calm);
});
afterAll(() => cluster?.close());

/**
 * Returns a command's output when it exits or has printed this many lines, since a watch never
 * exits.
 */
async function run(command: string, lines: number): Promise<string> {
  const child = spawn('/bin/sh', ['-c', `exec ${command}`], { stdio: ['ignore', 'pipe', 'inherit'] });
  let text = '';
  for await (const chunk of child.stdout.setEncoding('utf8')) {
    text += chunk;
    if (text.split('\n').length > lines) break;
  }
  child.kill();
  return text;
}

test('the examples of docs/gateway.md print what the page shows', needs('curl'), async () => {
  const shown = [...page.matchAll(/^```console\n([\s\S]*?)^```$/gm)].map((block) => block[1]!).join('');
  let printed = '';
  for (const [, command = '', output = ''] of shown.matchAll(/^(\$ .*\n(?:> .*\n)*)((?:[^$].*\n)*)/gm)) {
    const script = command.replace(/^[$>] /gm, '').replace('localhost:2379', cluster.endpoints[0]!);
    const text = await run(script, output.split('\n').length - 1);
    printed += command + text.replace(/((?:cluster|member)_id":")\d+/g, '$1…').replace(/\n?$/, '\n');
  }
  expect(printed).toBe(shown);
});
