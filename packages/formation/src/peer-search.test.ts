import { BootstrapPeer, BootstrapState, PeerMember } from '@quorate/proto';
import type { DiscoveryResponse, RemoteInfo } from '@quorate/server';
import { describe, expect, test } from 'vitest';
import { PeerSearch } from './peer-search.ts';

const own = BootstrapPeer.create({ name: 'm1', peerUrls: ['http://m1:2380'], incarnation: 1n });

test("does not report a member's own addresses as unreachable when it is slow to respond", async () => {
  let isBusy = false;
  const itself: DiscoveryResponse = { at: 'forming', state: BootstrapState.create({ own }) };
  const probe = (url: string): Promise<DiscoveryResponse> =>
    isBusy || url === 'http://m2:2380' ? Promise.reject(new Error('late')) : Promise.resolve(itself);
  const findPeers = () => Promise.resolve(['http://m1:2380', 'http://10.0.0.1:2380', 'http://m2:2380']);
  const search = new PeerSearch({ own, peers: { probe }, findPeers });
  const missing = ['cannot reach http://m2:2380: late'];
  expect((await search.look([])).blockers).toEqual(missing);
  isBusy = true;
  expect((await search.look([])).blockers).toEqual(missing);
});

const members = [PeerMember.create({ id: 2n })];
describe.each([
  ['a listed spare', 1],
  ['a listed spare whose files have no epoch', 0],
  ['a listed spare of a recovered fleet', 40],
])('%s', (_spare, epoch) => {
  test.each([
    ['a voter of its epoch', true, { epoch: epoch || 1, members }],
    ['a voter that is catching up', true, { epoch: 0, members }],
    ['a forced copy', false, { epoch: 50, members }],
    ['a pending forced copy', false, { epoch: 0, members: [] }],
  ])('leads to %s: %s', async (_name, isListed, info: Partial<RemoteInfo>) => {
    const url = 'http://m2:2380';
    const state = BootstrapState.create({ own, clusterId: 7n, epoch, knownUrls: [url] });
    const probe = async (polled: string): Promise<DiscoveryResponse> =>
      polled === url ? { at: 'running', info: info as RemoteInfo } : { at: 'forming', state };
    const search = new PeerSearch({ own, peers: { probe }, findPeers: async () => own.peerUrls });
    expect((await search.look([])).running).toMatchObject([{ url, isListed }]);
  });
});
