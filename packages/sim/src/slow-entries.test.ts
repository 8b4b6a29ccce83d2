/** Entries that take several election timeouts to cross a link, while control messages overtake them. */
import { services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';

const { put, range } = services.kv.methods;
const key = Buffer.from('key');

test.each(['leader', 'follower'])('a slow put through a %s causes no election, slow read or resend', async (role) => {
  const cluster = new SimCluster({ seed: 1, size: 3, config: {} });
  await cluster.simulate(async () => {
    const { members, network, requests, scheduler, config } = cluster;
    cluster.start();
    await cluster.waitFor(() => (members.every(({ isPublished }) => isPublished) ? undefined : 'startup'));
    const leader = await cluster.converge();
    const { term } = leader;
    const resentBytes = (): number[] =>
      [...network.sentEntries.bytes.values()].map((one) => one.justified + one.repeated);
    const resentBefore = resentBytes();
    const logDelayMs = 2.5 * config.electionMs;
    for (const from of members) for (const to of members) network.disturbLink(from.url, to.url, { logDelayMs });
    const writer = role === 'leader' ? leader : members.find((member) => member !== leader)!;

    const written = requests.send(writer, put, { key });
    await scheduler.sleep(2 * config.electionMs);
    const reads = await Promise.all(members.map((member) => requests.send(member, range, { key })));

    expect(reads.map(({ response }) => response?.count)).toEqual([0, 0, 0]);
    expect((await written).response).toBeDefined();
    expect(members.map((member) => member.term)).toEqual([term, term, term]);
    expect(resentBytes()).toEqual(resentBefore);
  });
});
