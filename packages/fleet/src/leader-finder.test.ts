import type { FoundReplica } from '@quorate/formation';
import { PeerMember, PeerSeatRequest, PeerSeatResponse } from '@quorate/proto';
import { expect, test } from 'vitest';
import { LeaderFinder, unlistedReason } from './leader-finder.ts';
import { failingChannel } from './movable-channel.ts';

const view = { leader: 1n, members: [PeerMember.create({ id: 1n, peerUrls: ['http://a:2380'] })] };

function responseOf(epoch: number, runId: number): PeerSeatResponse {
  const history = { runs: [{ index: 1, term: 2, runId }], lastIndex: 9, commitIndex: 9 };
  return PeerSeatResponse.create({ ...view, epoch, history, confirmed: true });
}

test.each([
  ['a higher epoch', responseOf(50, 5)],
  ['another history', responseOf(1, 6)],
])('follows a leader with %s at a remembered address only once join leads to it', async (_name, changed) => {
  let response = responseOf(1, 5);
  const unary = async (): Promise<Buffer> => PeerSeatResponse.encode(response);
  const finder = new LeaderFinder(() => ({ ...failingChannel(() => new Error('unexpected call')), unary }));
  const report = (): Promise<unknown> =>
    finder.report(PeerSeatRequest.create({ epoch: 1 }), 7n, undefined, new AbortController().signal);
  finder.learn(view);
  expect(await report()).toEqual(response);

  response = changed;
  const outcomes: unknown[] = [await report()];
  for (const isListed of [false, true]) {
    const found = { ...view, memberId: 1n, url: 'http://a:2380', epoch: changed.epoch, isListed };
    finder.addSearchResults([found as unknown as FoundReplica]);
    outcomes.push(await report());
  }
  expect(outcomes).toEqual([unlistedReason, unlistedReason, changed]);
});
