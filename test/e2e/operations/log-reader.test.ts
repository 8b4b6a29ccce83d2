/** Tests the built kvd when the reader of its standard streams hangs. Only a real process shows whether they block. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, mkdtempSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { Client } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { memberFlags } from '../../support/launcher.ts';
import { freePorts } from '../../support/ports.ts';
import { kvdProgram } from '../../support/servers/kvd-process.ts';

const outputs = [
  { name: 'log on stderr', fd: 2, flags: [] },
  { name: 'log on stdout', fd: 1, flags: ['--log-outputs=stdout'] },
  { name: 'audit log', fd: 1, flags: ['--audit-log-path=-'] },
];

test.for(outputs)('kvd serves and stops while the reader of its $name hangs', needs('mkfifo'), async (output) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-log-reader-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const [clientUrl, peerUrl] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`) as [string, string];
  const member = { name: 'a', dataDir: join(directory, 'data'), clientUrl, peerUrl, initialCluster: `a=${peerUrl}` };
  const pipe = fullPipe(join(directory, 'pipe'));
  const kvd = spawn(process.execPath, [kvdProgram, ...memberFlags({ ...member, logLevel: 'info' }), ...output.flags], {
    stdio: [0, 1, 2].map((fd) => (fd === output.fd ? pipe : 'ignore')),
  });
  const exited = once(kvd, 'exit');
  onTestFinished(async () => void (kvd.kill('SIGKILL') && (await exited)));

  await using client = new Client({ endpoints: [clientUrl] });
  await client.text.put('key', 'value', { timeoutMs: 40_000 });
  // Other programs that write to a non-blocking pipe would fail with EAGAIN.
  if (process.platform === 'linux') expect(flagsOf(pipe) & constants.O_NONBLOCK).toBe(0);
  // Starting another program on the same pipe makes the shared descriptor blocking.
  if (process.platform === 'linux') execFileSync('true', { stdio: ['ignore', pipe, 'ignore'] });
  // This writes a line to both logs.
  await client.rpc.maintenance.defragment({}, { timeoutMs: 20_000 });
  expect(await client.text.get('key')).toBe('value');
  kvd.kill('SIGTERM');
  expect(await exited).toEqual([0, null]);
});

/** Returns a blocking descriptor of a full pipe whose reader never reads. */
function fullPipe(path: string): number {
  execFileSync('mkfifo', [path]);
  const filler = openSync(path, constants.O_RDWR | constants.O_NONBLOCK);
  const writer = openSync(path, constants.O_WRONLY);
  onTestFinished(() => [filler, writer].forEach(closeSync));
  expect(() => writeSync(filler, Buffer.alloc(2 ** 24)) && writeSync(filler, '\n')).toThrow('EAGAIN');
  return writer;
}

function flagsOf(fd: number): number {
  return Number.parseInt(/^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8'))![1]!, 8);
}
