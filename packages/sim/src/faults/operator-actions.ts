/**
 * Maintenance requests at bad moments. They may fail, but must neither lose data nor leave anything
 * stuck.
 */
import { CompactionRequest, MoveLeaderRequest } from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { FaultContext, FaultType } from './injector.ts';

export const operatorActions: readonly FaultType[] = [
  { name: 'compact', weight: 10, inject: compact },
  { name: 'defragment', weight: 4, inject: defragment },
  { name: 'move-leader', weight: 10, inject: moveLeader },
];

const ignore = (): void => {};

function compact({ victim, random }: FaultContext): string | undefined {
  const member = victim.serving;
  if (member === undefined) return undefined;
  const revision = member.state.store.currentRevision + 1 - logUniform(random, 1, 50);
  if (revision < 1) return undefined;
  const request = CompactionRequest.create({ revision, physical: chance(random, 30) });
  member.kv.compact(request, { ok: ignore, encoded: ignore, pieces: ignore, fail: ignore });
  return `${victim.name} is asked to compact at revision ${revision}`;
}

function defragment({ victim }: FaultContext): string | undefined {
  if (victim.serving === undefined) return undefined;
  victim.serving.maintenance.defragment().catch(ignore);
  return `${victim.name} is asked to defragment`;
}

/** Transfers leadership to any member, including one that is down or lagging. */
function moveLeader({ cluster, random }: FaultContext): string | undefined {
  const leader = cluster.leader();
  const others = cluster.members.filter((member) => member !== leader && member.id !== undefined);
  if (leader?.serving === undefined || others.length === 0) return undefined;
  const target = pick(random, others);
  leader.serving.maintenance.moveLeader(MoveLeaderRequest.create({ targetID: target.id! })).catch(ignore);
  return `${leader.name} is asked to transfer leadership to ${target.name}`;
}
