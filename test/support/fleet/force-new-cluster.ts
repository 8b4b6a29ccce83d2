/** Step 2 of a fleet's recovery from one voter. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { expect, onTestFinished } from 'vitest';
import { freePorts } from '../ports.ts';
import { kvdProgram } from '../servers/kvd-process.ts';

/** Runs `kvd --force-new-cluster` on a directory until it is ready. */
export async function forceNewCluster(dataDir: string, program: string = kvdProgram): Promise<void> {
  const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`) as [string, string];
  const ports = ['--listen-client-urls', client, '--advertise-client-urls', client, '--listen-peer-urls', peer];
  const kvd = spawn(process.execPath, [program, '--data-dir', dataDir, '--force-new-cluster', ...ports], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  onTestFinished(() => void kvd.kill('SIGKILL'));
  for await (const line of createInterface(kvd.stderr)) if (line.includes('ready to serve client requests')) break;
  kvd.stderr.resume();
  kvd.kill('SIGINT');
  expect(await once(kvd, 'exit')).toEqual([0, null]);
}
