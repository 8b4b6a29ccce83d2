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

/** Returns a finder whose leader has confirmed a report in epoch 1, and from then on responds with `changed`. */
async function afterChange(changed: PeerSeatResponse) {
  let response = responseOf(1, 5);
  const unary = async (): Promise<Buffer> => PeerSeatResponse.encode(response);
  const finder = new LeaderFinder(({ id }) => ({
    ...failingChannel(() => new Error('unreachable')),
    ...(id === 1n && { unary }),
  }));
  const report = (): Promise<unknown> =>
    finder.report(PeerSeatRequest.create({ epoch: 1 }), 7n, undefined, new AbortController().signal);
  const find = (...members: Partial<FoundReplica>[]): void => {
    const leader = { ...view, memberId: 1n, url: 'http://a:2380', isListed: true };
    finder.addSearchResults(members.map((member) => ({ ...leader, ...member }) as FoundReplica));
  };
  finder.learn(view);
  expect(await report()).toEqual(response);
  response = changed;
  return { report, find };
}

test.each([
  ['a higher epoch', responseOf(50, 5)],
  ['another history', responseOf(1, 6)],
])('follows a leader with %s at a remembered address only once join leads to it', async (_name, changed) => {
  const { report, find } = await afterChange(changed);
  const outcomes: unknown[] = [await report()];
  for (const isListed of [false, true]) {
    find({ epoch: changed.epoch, isListed });
    outcomes.push(await report());
  }
  expect(outcomes).toEqual([unlistedReason, unlistedReason, changed]);
});

test.each([
  ['an unknown epoch', responseOf(0, 5), responseOf(50, 5)],
  ['a lower epoch', responseOf(40, 5), responseOf(50, 5)],
  ['a higher epoch', responseOf(60, 5), responseOf(50, 5)],
  ['another history', responseOf(1, 5), responseOf(1, 6)],
])('does not follow a copy of the leader if join leads to a member with %s', async (_name, listed, copy) => {
  const { report, find } = await afterChange(copy);
  find({ memberId: 2n, url: 'http://b:2380', epoch: listed.epoch, history: listed.history });
  expect(await report()).toBe(unlistedReason);
});

test('follows a pending recovery at the address in join, even if it also responds at a remembered one', async () => {
  const recovered = responseOf(50, 5);
  const { report, find } = await afterChange(recovered);
  find({ url: 'http://alias-of-a:2380', epoch: 0 }, { epoch: 0, isListed: false });
  expect(await report()).toEqual(recovered);
});
