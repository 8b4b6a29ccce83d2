/** Members that are embedded in workers of node:cluster, as under pm2. */

import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freeUrl } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';

const library = new URL('../../../dist/quorate.js', import.meta.url).href;

const program = `
import cluster from 'node:cluster';
import { once } from 'node:events';

if (cluster.isWorker) {
  const { open } = await import(${JSON.stringify(library)});
  const opening = open({ inMemory: true, listenClientUrls: [process.argv[2]] });
  process.send(await opening.then(() => 'listening', (error) => error.message));
} else {
  const outcomes = [];
  for (let i = 0; i < 2; i++) outcomes.push((await once(cluster.fork(), 'message'))[0]);
  console.log(JSON.stringify(outcomes));
  for (const worker of Object.values(cluster.workers)) worker.process.kill('SIGKILL');
}
`;

test('a second worker cannot listen on the port of the first', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-node-cluster-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'program.mjs');
  writeFileSync(path, program);
  const url = await freeUrl();

  const { stdout } = await promisify(execFile)(process.execPath, [path, url]);

  expect(JSON.parse(stdout)).toEqual(['listening', expect.stringContaining('address already in use')]);
});
