import { silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { InternalRaftRequest, Message, MessageType, PutRequest } from '@quorate/proto';
import { type RawNode, Role } from '@quorate/raft';
import { expect, test } from 'vitest';
import { ProposalQueue } from './proposal-queue.ts';
import { Proposals } from './proposals.ts';
import { RequestTimeout } from './request-timeout.ts';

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

/** A follower's proposals and their queue. `turn` returns the keys that it forwards. */
function forwarding() {
  const clock = new ManualClock();
  const keyOf = (data: Buffer): string => String(InternalRaftRequest.decode(data).put!.key);
  const taken: string[] = [];
  const proposeBatch = (datas: readonly Buffer[]): boolean => taken.push(...datas.map(keyOf)) > 0;
  const raft = { role: Role.follower, leader: 2n, term: 5, committedIndex: 0, proposeBatch };
  const shared = { memberId: 1n, clock, rawNode: raft as unknown as RawNode };
  const queue = new ProposalQueue({ ...shared, peers: { takesRequests: () => true } });
  const proposals = new Proposals({
    ...shared,
    meter: silentMeter,
    timeout: new RequestTimeout(clock, 7_000, Number.POSITIVE_INFINITY),
    maxRequestBytes: 1_000,
    node: { propose: (proposal) => queue.add(proposal) },
    leadership: { isLeader: false } as never,
    state: { appliedIndex: 0 },
  });
  const turn = (...keys: string[]): string[] => {
    for (const key of keys)
      proposals.propose(InternalRaftRequest.create({ put: PutRequest.create({ key: Buffer.from(key) }) }), () => {});
    queue.propose();
    return taken.splice(0);
  };
  return { raft, proposals, turn };
}

test('proposes the writes that leader changes have lost before later ones', () => {
  const { raft, proposals, turn } = forwarding();
  expect(turn('a', 'b')).toEqual(['a', 'b']);
  raft.term = 6;
  expect(turn('c')).toEqual([]);
  proposals.termBegins(6);
  expect(turn('d')).toEqual(['a', 'b', 'c', 'd']);
  raft.term = 7;
  proposals.termBegins(7);
  expect(turn()).toEqual(['a', 'b', 'c', 'd']);
});

test('does not wait for a write of an earlier term that will not be proposed again', () => {
  const { raft, proposals, turn } = forwarding();
  turn('a');
  raft.term = 6;
  proposals.markOutcomesUnknown();
  expect(turn('b')).toEqual(['b']);
});
