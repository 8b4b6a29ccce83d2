/**
 * Runs three members under write load, each in a cgroup without swap that is limited to 256 MB, or with
 * `thread` to its documented minimum. No member may be killed and no write may fail. The cgroups are
 * created below this process's own, or below `QUORATE_CGROUP`, which cgroup v2 needs because only a
 * group without processes can delegate the memory controller.
 */

import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scaled } from '@quorate/base/testing';
import { Client } from 'quorate/client';
import { expect, onTestFinished, test } from 'vitest';
import { smallestLimitBytes } from '../support/servers/emulated-limit.ts';
import { calm, KvdCluster, type KvdProcess, memberPrograms } from '../support/servers/kvd-process.ts';

const seconds = scaled(30);
const keyCount = 2_000;
const loads = [
  { callers: 1_000, valueBytes: 256 },
  // The smallest rows that the store appends, which takes the most memory per byte.
  { callers: 1_000, valueBytes: 400 },
  { callers: 300, valueBytes: 16 * 1024 },
  { callers: 12, valueBytes: 1024 * 1024 },
];

const programs = Object.keys(memberPrograms);

test.for(programs)('%s members survive sustained writes', { timeout: 7_200_000 }, async (program, { skip }) => {
  const limitBytes = smallestLimitBytes(program === 'thread');
  const flags = [...calm, '--quota-backend-bytes', String(8 * 1024 ** 3)];
  const cluster = await KvdCluster.create(3, flags, memberPrograms[program]);
  const groups = cluster.members.map(({ name }) => limitedCgroup(`quorate-${process.pid}-${name}`, limitBytes));
  onTestFinished(async () => {
    await cluster.close();
    for (const group of groups) if (group !== undefined) rmdirSync(group);
  });
  if (groups.includes(undefined)) skip('cannot create a cgroup with a memory limit');
  for (const [i, member] of cluster.members.entries()) {
    member.start({ prefix: ['sh', '-c', 'echo $$ >"$0" && exec "$@"', join(groups[i]!, 'cgroup.procs')] });
  }
  await cluster.healthy();
  const clients = cluster.endpoints.map((endpoint) => new Client({ endpoints: [endpoint] }));
  onTestFinished(async () => void (await Promise.all(clients.map((client) => client.close()))));

  for (const { callers, valueBytes } of loads) {
    const value = Buffer.alloc(valueBytes, 'v');
    const keys = Math.min(keyCount, Math.ceil(limitBytes / valueBytes));
    const endMs = performance.now() + seconds * 1_000;
    let puts = 0;
    let peakBytes = 0;
    const sampler = setInterval(() => (peakBytes = Math.max(peakBytes, ...cluster.members.map(anonymousBytes))), 50);
    const outcomes = await Promise.allSettled(
      Array.from({ length: callers }, async (_, caller) => {
        const client = clients[caller % clients.length]!;
        while (performance.now() < endMs) {
          const number = ++puts;
          const { header } = await client.kv.put(`key/${number % keys}`, value);
          if (number % (4 * keys) === 0) await client.kv.compact(header.revision);
        }
      }),
    );
    clearInterval(sampler);
    const peakMegabytes = Math.round(peakBytes / 1e6);
    const putsPerSecond = Math.round(puts / seconds);
    console.log(JSON.stringify({ program, callers, valueBytes, putsPerSecond, peakMegabytes }));
    expect(cluster.members.map(({ endedBy }) => endedBy)).toEqual([undefined, undefined, undefined]);
    expect(outcomes.find(({ status }) => status === 'rejected')).toBeUndefined();
  }
});

/** Creates a limited cgroup. Returns its directory, or undefined if that is not allowed. */
function limitedCgroup(name: string, limitBytes: number): string | undefined {
  let directory: string;
  try {
    directory = join(process.env['QUORATE_CGROUP'] ?? ownCgroup(), name);
    mkdirSync(directory);
  } catch {
    return undefined;
  }
  const limits = Object.entries({
    'memory.max': limitBytes,
    'memory.swap.max': 0,
    'memory.limit_in_bytes': limitBytes,
    'memory.memsw.limit_in_bytes': limitBytes,
  }).filter(([file]) => existsSync(join(directory, file)));
  for (const [file, bytes] of limits) writeFileSync(join(directory, file), String(bytes));
  if (limits.length > 0) return directory;
  rmdirSync(directory);
  return undefined;
}

function ownCgroup(): string {
  const groups = readFileSync('/proc/self/cgroup', 'utf8');
  const v1 = /^\d+:memory:(.*)$/m.exec(groups)?.[1];
  return v1 === undefined ? `/sys/fs/cgroup${/^0::(.*)$/m.exec(groups)![1]}` : `/sys/fs/cgroup/memory${v1}`;
}

/** Returns the memory of a member that the kernel cannot reclaim, or 0 if it has exited. */
function anonymousBytes({ pid }: KvdProcess): number {
  if (pid === undefined || !existsSync(`/proc/${pid}`)) return 0;
  return Number(/^RssAnon:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1] ?? 0) * 1024;
}
