import { silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { PeerMember } from '@quorate/proto';
import { type MemberConfig, memberDefaults, type RemoteInfo, type Runtime } from '@quorate/server';
import { describe, expect, test } from 'vitest';
import { checkPeersBeforeBootstrap, findCluster } from './join.ts';

const config: MemberConfig = {
  ...memberDefaults,
  name: 'c',
  initialCluster: ['a', 'b', 'c'].map((name) => ({ name, peerUrls: [`http://${name}:1`] })),
  advertiseClientUrls: [],
};

const peer = (id: bigint, name: string, more: Partial<PeerMember> = {}): PeerMember =>
  PeerMember.create({ id, name, peerUrls: [`http://${name}:1`], ...more });

const all = [peer(1n, 'a', { incarnation: 11n }), peer(2n, 'b', { incarnation: 12n }), peer(3n, 'c')];

const info = (more: Partial<RemoteInfo> = {}): RemoteInfo => ({
  clusterId: 7n,
  memberId: 1n,
  incarnation: 11n,
  members: all,
  leader: 1n,
  appliedIndex: 10,
  neededVersion: '0.1.0',
  ...more,
});

/** A fake network in which only the given URLs respond. */
function world(responses: Readonly<Record<string, RemoteInfo>>): { runtime: Runtime; asked: string[] } {
  const asked: string[] = [];
  const fetchInfo = (url: string): Promise<RemoteInfo> => {
    asked.push(url);
    const response = responses[url];
    return response === undefined ? Promise.reject(new Error('refused')) : Promise.resolve(response);
  };
  const discovery = {
    announce: () => {},
    probe: async (url: string) => ({ at: 'running', info: await fetchInfo(url) }),
  };
  return { runtime: { logger: silentLogger, peers: { fetchInfo, discovery } } as unknown as Runtime, asked };
}

describe('a joining member', () => {
  test('a joining member queries only its peers and takes its IDs from the most up-to-date one', async () => {
    const behind = info({ members: all.slice(0, 2), appliedIndex: 9 });
    const { runtime, asked } = world({ 'http://a:1': behind, 'http://b:1': info() });
    expect(await findCluster(config, runtime)).toEqual({ clusterId: 7n, memberId: 3n });
    expect(asked.sort()).toEqual(['http://a:1', 'http://b:1']);
  });

  const rejections: [string, Record<string, RemoteInfo>, RegExp][] = [
    [
      'no peer responds',
      {},
      /^cannot fetch cluster info from peer urls: .* \(http:\/\/a:1: refused; http:\/\/b:1: refused\)$/,
    ],
    [
      'the peers belong to two clusters',
      { 'http://a:1': info(), 'http://b:1': info({ clusterId: 8n }) },
      /^http:\/\/a:1 belongs to cluster 7 and http:\/\/b:1 to 8: --initial-cluster names members of different clusters/,
    ],
    [
      'the cluster has fewer members than configured',
      { 'http://a:1': info({ members: all.slice(0, 2) }) },
      /^error validating peerURLs \{ClusterID:7 Members:\[&\{ID:1 RaftAttributes:\{PeerURLs:\[http:\/\/a:1\] IsLearner:false\} Attributes:\{Name:a ClientURLs:\[\]\}\} &\{ID:2 .*\] RemovedMemberIDs:\[\]\}: member count is unequal/,
    ],
    [
      'a member has different peer URLs',
      { 'http://a:1': info({ members: [peer(1n, 'a'), peer(2n, 'x'), peer(3n, 'c')] }) },
      /: PeerURLs: no match found for existing member \(2, \[http:\/\/x:1\]\)/,
    ],
    [
      'it previously ran with another data directory',
      { 'http://a:1': info({ members: [...all.slice(0, 2), peer(3n, 'c', { incarnation: 5n })] }) },
      /^member 3 has already been bootstrapped from another data directory/,
    ],
  ];
  test.each(rejections)('refuses to join when %s', async (_name, responses, words) => {
    await expect(findCluster(config, world(responses).runtime)).rejects.toThrow(words);
  });
});

describe('an initial member', () => {
  const own = { clusterId: 7n, memberId: 3n };
  const found = (responses: Record<string, RemoteInfo>): Promise<void> =>
    checkPeersBeforeBootstrap(config, world(responses).runtime, own);

  test('bootstraps while the other members are down or have also just started', async () => {
    await found({});
    await found({ 'http://a:1': info({ members: [], appliedIndex: 0 }), 'http://b:1': info({ appliedIndex: 3 }) });
  });

  test('refuses to bootstrap if its peers belong to another cluster, already know it or have removed it', async () => {
    await expect(found({ 'http://b:1': info({ clusterId: 8n }) })).rejects.toThrow(
      /^cluster ID mismatch: http:\/\/b:1 belongs to cluster 8, but the flags of this member describe cluster 7.* restored .*--rejoin-after-data-loss/,
    );
    const known = info({ members: [peer(3n, 'c', { incarnation: 5n })] });
    await expect(found({ 'http://a:1': known })).rejects.toThrow('already been bootstrapped');
    await expect(found({ 'http://a:1': info({ members: all.slice(0, 2) }) })).rejects.toThrow('permanently removed');
  });

  test('waits for an old cluster at the same addresses to stop, unless that has learners', async () => {
    const recreate = (isLearner: boolean): Promise<void> => {
      const members = [all[0]!, peer(2n, 'b', { isLearner }), peer(3n, 'c', { incarnation: 13n, isLearner })];
      const responses: Record<string, RemoteInfo> = { 'http://a:1': info({ clusterId: 8n, members }) };
      const clock = new ManualClock();
      const checked = checkPeersBeforeBootstrap(config, { ...world(responses).runtime, clock }, own);
      setImmediate(() => {
        delete responses['http://a:1'];
        clock.advance(500);
      });
      return checked;
    };
    await expect(recreate(false)).resolves.toBeUndefined();
    // The old voter alone is a quorum, and so are two new members at the learners' addresses.
    await expect(recreate(true)).rejects.toThrow(/^cluster ID mismatch/);
  });
});
