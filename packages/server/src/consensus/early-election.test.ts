import { noMember, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { EarlyElection } from './early-election.ts';

const [self, peer, leader] = [1n, 2n, 3n];

/** A follower whose leader has just exited. Every random delay is half of its range. */
function afterLeaderExit() {
  const clock = new ManualClock();
  const startedMs = clock.nowMs();
  const campaignsMs: number[] = [];
  const rawNode = {
    ...{ id: self, term: 5, vote: leader, leader, hasLeader: true, isLeaderSilent: false, learner: false },
    forgetLeader: () => void Object.assign(rawNode, { leader: noMember, hasLeader: false }),
    campaign: () => void campaignsMs.push(clock.nowMs() - startedMs),
  };
  new EarlyElection({
    config: { electionMs: 1_000, heartbeatMs: 100, preVote: true },
    runtime: { clock, random: { below: (bound) => bound / 2 }, logger: silentLogger },
    rawNode,
    node: { call: (run) => run() },
  }).processExited(leader);
  return { clock, rawNode, campaignsMs };
}

test.for([
  ['campaigns with backoff while there is no leader', {}, [150, 400, 850]],
  ['campaigns again after a split vote', { term: 6, vote: self }, [150, 400, 850]],
  ['campaigns after it rejected a candidate', { term: 6, vote: noMember }, [150, 400, 850]],
  ['skips one campaign after it voted for another member', { term: 6, vote: peer }, [400, 850]],
  ['does not campaign once there is a leader', { term: 6, vote: peer, hasLeader: true }, []],
] as const)('%s', ([, state, expectedMs]) => {
  const { clock, rawNode, campaignsMs } = afterLeaderExit();
  Object.assign(rawNode, state);
  clock.advance(10_000);
  expect(campaignsMs).toEqual(expectedMs);
});
