/** Automatic compaction waits for readers of old revisions, whichever member serves them. */
import { type KvError, PutRequest, RangeRequest } from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import { memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const versionsMax = 50;
const key = Buffer.from('key');
/** Longer than any hold. */
const holdMsMax = 21_000;

/** Starts a cluster whose key has its first value at revision 2, and chooses the member of the reader. */
async function setUp(role: string) {
  const autoCompaction = { mode: 'periodic', periodMs: 3_600_000, versionsMax } as const;
  const cluster = new SimCluster({ seed: 1, size: 3, config: { ...memberDefaults, autoCompaction } });
  cluster.start();
  await cluster.runUntil('a leader', () => cluster.converged(), 30_000);
  await cluster.run(holdMsMax);
  const leader = cluster.leader()!;
  const reader = role === 'leader' ? leader : cluster.members.find((member) => member !== leader)!;

  const outcomeOf = async (send: (reply: Reply<unknown>) => void): Promise<string> => {
    let outcome: string | undefined;
    const ok = (): void => {
      outcome = 'ok';
    };
    const fail = (error: unknown): void => {
      outcome = (error as KvError).code;
    };
    send({ ok, encoded: ok, pieces: ok, fail });
    await cluster.runUntil('a response', () => outcome !== undefined, 5_000);
    return outcome!;
  };
  const put = (value: string): Promise<string> =>
    outcomeOf((reply) => leader.running!.kv.put(PutRequest.create({ key, value: Buffer.from(value) }), reply));
  const read = (member: SimMember = reader): Promise<string> =>
    outcomeOf((reply) => member.running!.kv.range(RangeRequest.create({ key, revision: 2 }), reply));
  await put('first');
  return { cluster, reader, put, read };
}

test.each(['leader', 'follower'])(
  'a reader on a %s delays compaction until the history is five times its limit',
  async (role) => {
    const { cluster, put, read } = await setUp(role);
    let overwrites = 0;
    while (overwrites < 10 * versionsMax && (await read()) === 'ok') {
      for (let i = 0; i < 10; i++, overwrites++) await put(String(overwrites));
      await cluster.run(memberDefaults.heartbeatMs);
    }
    expect(await read()).toBe('compacted');
    expect(overwrites).toBeGreaterThan(5 * versionsMax);
    expect(overwrites).toBeLessThan(6 * versionsMax);
  },
);

test.each([
  ['leader', 'fails'],
  ['leader', 'restarts'],
  ['follower', 'restarts'],
])('a reader has time to renew its hold when its %s %s', async (role, fault) => {
  const { cluster, reader, put, read } = await setUp(role);
  await read();
  await cluster.run(memberDefaults.heartbeatMs);
  for (let i = 0; i < 2 * versionsMax; i++) await put(String(i));
  reader.crash('process');
  if (fault === 'restarts') reader.start();
  await cluster.run(8_000);
  const other = cluster.members.find((member) => member !== reader)!;
  expect(await read(other)).toBe('ok');
  await cluster.run(holdMsMax);
  expect(await read(other)).toBe('compacted');
});
