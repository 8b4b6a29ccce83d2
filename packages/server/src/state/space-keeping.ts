/**
 * Joins the parts that keep a store within its quota: the refusal of writes and the compaction of
 * history.
 */
import type { ApplyResult } from '@quorate/apply';
import { type InternalRaftRequest, KvError } from '@quorate/proto';
import type { Quota } from '@quorate/quota';
import { theMember } from '../auth/access.ts';
import { requestTimeoutMs } from '../config.ts';
import type { MemberCore } from '../core.ts';
import { HistoryCompactor } from './history-compactor.ts';
import type { HistoryReaders } from './history-readers.ts';
import { SpaceGate } from './space-gate.ts';

/** Makes the gate for requests that need space, and what makes room behind it. */
export function keepSpace(core: MemberCore, quota: Quota, readers: HistoryReaders): SpaceGate {
  const { access, config, leadership, memberId, proposals, runtime } = core;
  const { clock } = runtime;
  const isLeader = (): boolean => leadership.isLeader;
  const propose = (request: InternalRaftRequest, done: (outcome: ApplyResult | KvError) => void): void => {
    // Not while the outcome is applied: writes that waited for it are proposed.
    const later = (outcome: ApplyResult | KvError): void => clock.soon(() => done(outcome));
    try {
      proposals.propose(request, later, 0, access.callerOf(theMember));
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      done(error);
    }
  };
  const compactor = new HistoryCompactor({ core, quota, readers, propose, onRoom: () => gate.look() });
  const gate = new SpaceGate({
    memberId,
    clock,
    quota,
    isLeader,
    isServing: () => core.isServing,
    state: () => core.state,
    propose,
    makeRoom: () => compactor.makeRoom(),
    disarms: config.disarmNoSpace,
    timeoutMs: requestTimeoutMs(config),
  });
  core.onTick(() => {
    compactor.look();
    gate.look();
  });
  return gate;
}
