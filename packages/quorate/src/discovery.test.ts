import { readFileSync } from 'node:fs';
import { freePorts } from '@quorate/base/testing';
import { afterEach, expect, test, vi } from 'vitest';
import type { DiscoveryOptions } from './cluster-options.ts';
import { type ClusterOptions, open, type Quorate, StartError } from './index.ts';

const members: Quorate[] = [];
afterEach(async () => {
  await Promise.all(members.splice(0).map((member) => member.close()));
});

async function freeUrls(count: number): Promise<string[]> {
  return (await freePorts(count)).map((port) => `http://127.0.0.1:${port}`);
}

/** Resolves when the cluster has exactly these members and all are voters. */
async function allVote(...names: string[]): Promise<void> {
  const look = async (): Promise<void> => {
    const list = await members[0]!.cluster.memberList();
    const found = list.members.map(({ name, isLearner }) => `${name} ${isLearner ? 'learns' : 'votes'}`);
    expect(found.sort()).toEqual(names.map((name) => `${name} votes`));
  };
  await vi.waitFor(look, { timeout: 50_000, interval: 200 });
}

test('three members discover each other, and one rejoins automatically after losing its data', async () => {
  const join = await freeUrls(3);
  const start = (i: number): Promise<Quorate> =>
    open({
      name: `m${i + 1}`,
      inMemory: true,
      cluster: { join, bootstrapExpect: 3, rejoinAfterDataLoss: true, listenPeerUrls: [join[i]!] },
    });
  members.push(...(await Promise.all([start(0), start(1), start(2)])));
  await members[0]!.kv.put('k', 'v');
  const former = members[2]!.memberId;
  await members[2]!.close();
  members[2] = await start(2);
  // Once open, the member must serve every call, because applications read their settings at
  // startup.
  expect(await members[2].text.get('k')).toBe('v');
  expect(members[2].memberId).not.toBe(former);
  await allVote('m1', 'm2', 'm3');
});

test('autoPromote promotes a newly added learner', async () => {
  const [first, second] = await freeUrls(2);
  const place = (url: string): ClusterOptions => ({ join: [first!], listenPeerUrls: [url], autoPromote: true });
  members.push(await open({ name: 'm1', inMemory: true, cluster: { ...place(first!), bootstrapExpect: 1 } }));
  const joining = open({ name: 'm2', inMemory: true, cluster: place(second!) });
  await members[0]!.cluster.memberAdd([second!], { isLearner: true });
  members.push(await joining);
  await allVote('m1', 'm2');
});

test('open() times out while members are missing, and logs which ones were found', async () => {
  const [url, missing] = await freeUrls(2);
  const warn = vi.fn();
  const logger = { debug: () => {}, info: () => {}, warn, error: () => {} };
  const cluster = { join: [url!, missing!], bootstrapExpect: 2, listenPeerUrls: [url!] };
  const opening = open({ name: 'm1', inMemory: true, timeoutMs: 4_000, logger, cluster });
  await expect(opening).rejects.toThrow('no quorum was available within 4000 ms');
  expect(warn).toHaveBeenCalledWith('waiting for the cluster', {
    reason: expect.stringMatching(`^1 of 2 members found: m1; cannot reach ${missing}: .*ECONNREFUSED`),
  });
});

const listenPeerUrls = ['http://127.0.0.1:2380'];
test.each<[ClusterOptions & DiscoveryOptions, string]>([
  [{}, 'cluster needs members, or join to find them'],
  [{ join: ['a'] }, 'cluster.join needs cluster.listenPeerUrls'],
  [{ join: ['a/b'], listenPeerUrls }, '"a/b" is not a valid address'],
  [
    { join: ['a'], members: { a: 'http://a:1' }, listenPeerUrls },
    'cluster.members and cluster.join are mutually exclusive',
  ],
  [{ members: { default: 'http://a:1' }, bootstrapExpect: 3 }, 'cluster.bootstrapExpect needs cluster.join'],
  [
    { join: ['a'], bootstrapExpect: 3, state: 'existing', listenPeerUrls },
    'cluster.bootstrapExpect is for a new cluster',
  ],
])('rejects %j', async (cluster, message) => {
  await expect(open({ inMemory: true, cluster })).rejects.toThrow(message);
});

test('startup errors name the options of open() and the methods of db', async () => {
  const [first, second] = await freeUrls(2);
  const cluster = { members: { m1: first!, m2: second! }, state: 'existing' } as const;
  const join = (): Promise<Quorate> => open({ name: 'm2', inMemory: true, cluster });
  await expect(join()).rejects.toThrow('check the URLs of cluster.members');

  members.push(await open({ name: 'm1', inMemory: true, cluster: { members: { m1: first! } } }));
  const error: unknown = await join().catch((reason: unknown) => reason);
  expect(error).toBeInstanceOf(StartError);
  expect(String(error)).toMatch(/cluster\.members must .* db\.cluster\.memberList\(\) .* db\.cluster\.memberAdd\(\)/);
});

test.each([
  'formation/src/join.ts',
  'formation/src/identity-check.ts',
  'server/src/membership/peer-admission.ts',
  'formation/src/agreement.ts',
  'formation/src/discover.ts',
  'formation/src/join-rules.ts',
  'fleet/src/fleet-discovery.ts',
])('no message in %s hard-codes a flag or a kvctl command', (file) => {
  const source = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
  const strings = source.replace(/\/\*[\s\S]*?\*\/|\/\/.*/g, '').match(/'[^'\n]*'|`[^`]*`/g)!;
  expect(strings.filter((text) => /kvctl|--[a-z]/.test(text))).toEqual([]);
});
