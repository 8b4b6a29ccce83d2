import { ManualClock } from '@quorate/base/testing';
import { Message, MessageType } from '@quorate/proto';
import { type RawNode, Role } from '@quorate/raft';
import { expect, test } from 'vitest';
import { ProposalQueue } from './proposal-queue.ts';

/**
 * The queue of member 1, a leader that is transferring leadership. `taken` records the proposals
 * that Raft accepted.
 */
function handingOver() {
  const clock = new ManualClock();
  const taken: string[][] = [];
  const raft = { takes: false, role: Role.leader as number, leader: 1n, term: 5 };
  const rawNode = {
    get role() {
      return raft.role;
    },
    get leader() {
      return raft.leader;
    },
    get term() {
      return raft.term;
    },
    proposeBatch: (datas: readonly Buffer[]) => {
      if (raft.takes) taken.push(datas.map(String));
      return raft.takes;
    },
  } as unknown as RawNode;
  const queue = new ProposalQueue({
    memberId: 1n,
    clock,
    rawNode,
    peers: { takesRequests: () => true },
  });
  const entries = [{ type: 0, term: 0, index: 0, data: Buffer.from('a') }];
  queue.takeForwarded(Message.create({ type: MessageType.MSG_PROP, from: 2n, to: 1n, entries }));
  queue.propose();
  return { clock, taken, raft, queue };
}

test('sends a proposal forwarded during a transfer to the next leader, or appends it if the transfer fails', () => {
  for (const leader of [1n, 3n]) {
    const { taken, raft, queue } = handingOver();
    expect(taken).toEqual([]);
    Object.assign(raft, { takes: true, leader, role: leader === 1n ? Role.leader : Role.follower });
    queue.propose();
    queue.propose();
    expect(taken).toEqual([['a']]);
  }
});

test('drops a forwarded proposal that no leader accepts in time', () => {
  const { clock, taken, raft, queue } = handingOver();
  clock.advance(3_001);
  queue.propose();
  raft.takes = true;
  queue.propose();
  expect(taken).toEqual([]);
});
