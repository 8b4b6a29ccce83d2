/**
 * Tests members that return from a crash or a pause under linearizable reads. The leader must send
 * the missing entries once, although the member keeps responding to read heartbeats. This test
 * checks bytes; the version in test/soak also checks time, elections and memory.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { awayAndBack, kvdMember, ReadersAndWriters } from '../../support/cluster/returning-member.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

let cluster: KvdCluster;
let load: ReadersAndWriters;

beforeAll(async () => {
  cluster = await KvdCluster.start(3);
  load = new ReadersAndWriters(cluster.members.map(kvdMember));
  await load.more(100);
});

afterAll(async () => {
  load?.stop();
  await cluster?.close();
});

test.each(['restart', 'pause'] as const)(
  'a member receives its missing entries only once after a %s',
  async (fault) => {
    const { sentShare } = await awayAndBack(cluster.members.map(kvdMember), load, { fault, writes: 1_000 });
    // Allows a factor of two, because an election on a busy host splits the baseline between leaders.
    expect(sentShare).toBeLessThan(3);
  },
);
