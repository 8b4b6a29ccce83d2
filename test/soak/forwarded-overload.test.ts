/**
 * Overloads an embedded member that is limited to the documented minimum with the calls of another process,
 * through a shared directory's socket and a fleet's peer port, with and without `thread`. No call may fail.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type DurableOptions, open, type Quorate } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../support/ports.ts';
import { enforceLimit, limitedEnv, smallestLimitBytes } from '../support/servers/emulated-limit.ts';

const holder = `import { open } from 'quorate';
await open(JSON.parse(process.argv[1]));
console.log('open');
setInterval(() => {}, 60_000);`;

/** Each returns the options of the member, and of the process that calls it. */
const topologies: Record<string, (directory: string) => Promise<DurableOptions[]>> = {
  'a shared directory': async (dataDir) => [0, 1].map(() => ({ dataDir, shared: true })),
  'a fleet': async (directory) => {
    const urls = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
    return urls.map((url, i) => ({
      name: `replica${i}`,
      dataDir: join(directory, String(i)),
      cluster: { join: [urls[0]!], voters: 1, listenPeerUrls: [url], initialAdvertisePeerUrls: [url] },
    }));
  },
};

const patient = { timeoutMs: 300_000 };
const burst = (count: number, call: (i: number) => Promise<unknown>): Promise<unknown> =>
  Promise.all(Array.from({ length: count }, (_, i) => call(i).then(() => {})));
const megabyte = Buffer.alloc(1_000_000, 'v');

const loads: Record<string, (db: Quorate) => Promise<unknown>> = {
  '600 puts of 1 MB': (db) => burst(600, (i) => db.kv.put(`big/${i % 20}`, megabyte, {}, patient)),
  '10,000 puts of 20 KB': (db) => burst(10_000, () => db.kv.put('small', megabyte.subarray(0, 20_000), {}, patient)),
  '600 gets of 1 MB': (db) => burst(600, (i) => db.kv.get(`big/${i % 20}`, {}, patient)),
  '50 lists of 20 MB': (db) => burst(50, () => db.kv.get('big/', { prefix: true }, patient)),
};

const runs = Object.keys(topologies).flatMap((name) => [false, true].map((thread) => ({ name, thread })));

test.for(runs)('the member of $name survives, thread: $thread', { timeout: 1_200_000 }, async ({ name, thread }) => {
  const directory = mkdtempSync(join(tmpdir(), 'forwarded-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const [memberOptions, callerOptions] = await topologies[name]!(directory);
  const options = JSON.stringify({ ...memberOptions, thread });
  // V8 cannot see the emulated limit. Its young generation has 2 MiB in such a container, but would
  // reach 128 MiB on Node.js 24, so allow the 32 MiB of Node.js 20. A member's thread sets its own size.
  const flags = thread ? [] : ['--max-semi-space-size=16'];
  const member = spawn(process.execPath, [...flags, '--input-type=module', '--eval', holder, options], {
    cwd: import.meta.dirname,
    env: { ...process.env, ...limitedEnv(smallestLimitBytes(thread)) },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  onTestFinished(() => void member.kill('SIGKILL'));
  const peaks = enforceLimit([member], smallestLimitBytes(thread));
  await once(member.stdout, 'data');
  const db = await open({ ...callerOptions!, thread });
  onTestFinished(() => db.close());

  for (const [load, run] of Object.entries(loads)) {
    await run(db);
    console.log(JSON.stringify({ name, thread, load, peakMegabytes: peaks[0] }));
    expect([member.exitCode, member.signalCode]).toEqual([null, null]);
  }
});
