/** Stored text cannot control the pseudo-terminal that kvctl prints to, and reaches a pipe unchanged. */

import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runCommand, runKvctl, runKvctlHere } from '../../support/cli/kvctl.ts';
import { KvdCluster, kvctlProgram } from '../../support/servers/kvd-process.ts';

const hostile = 'ada\x1b[2J\r\x7f';
const escaped = String.raw`ada\x1b[2J\x0d\x7f`;

describe('control characters', needs('script'), () => {
  let cluster: KvdCluster;
  let endpoint: string;
  beforeAll(async () => {
    cluster = await KvdCluster.start(1);
    endpoint = cluster.members[0]!.endpoint;
    await runKvctlHere({ args: ['put', hostile, `${hostile}\x9b\ta\nb`] }, endpoint);
    await runKvctlHere({ args: ['role', 'add', hostile] }, endpoint);
  });
  afterAll(() => cluster.close());

  test.each([
    ['get ada --prefix', `${escaped}\n${escaped}\\x9b\ta\nb\n`],
    ['get ada --prefix -w protobuf', escaped],
    ['role list', `${escaped}\n`],
    ['role grant-permission r "$TEXT" k', `Error: invalid permission type: ${escaped}\n`],
  ])('are escaped on a terminal by %s', async (line, shown) => {
    const command = `'${process.execPath}' '${kvctlProgram}' --endpoints ${endpoint} ${line}`;
    const { stdout } = await runCommand('script', ['-qec', command, '/dev/null'], { env: { TEXT: hostile } });
    // The terminal driver writes each newline as CRLF.
    expect(stdout.replaceAll('\r\n', '\n')).toContain(shown);
    expect(stdout).not.toContain('\x1b[2J');
  });

  test('reach a pipe unchanged', async () => {
    expect((await runKvctl(['--endpoints', endpoint, 'role', 'list'])).stdout).toBe(`${hostile}\n`);
  });
});
