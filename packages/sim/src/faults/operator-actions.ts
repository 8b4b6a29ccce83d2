/**
 * Maintenance requests at bad moments. They may fail, but must neither lose data nor leave anything
 * stuck.
 */
import { services } from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import { rootMetadata } from '../cluster/requests.ts';
import type { FaultContext, FaultType } from './injector.ts';

export const operatorActions: readonly FaultType[] = [
  { name: 'compact', weight: 14, inject: compact },
  { name: 'defragment', weight: 4, inject: defragment },
  { name: 'move-leader', weight: 10, inject: moveLeader },
];

function compact({ cluster, victim, random }: FaultContext): string | undefined {
  const { truth } = cluster;
  const recent = Array.from({ length: logUniform(random, 1, 50) }, (_, i) => truth.lastRevision - i);
  // A deletion is the edge case: it is the only version that ends a key's history.
  const isDeletion = (one: number): boolean => truth.changesAt(one).some(({ type }) => type === 'delete');
  const revision = (chance(random, 50) ? recent.findLast(isDeletion) : undefined) ?? recent.at(-1)!;
  if (victim.running === undefined || revision < 1) return undefined;
  void cluster.requests.send(victim, services.kv.methods.compact, { revision, physical: chance(random, 30) });
  return `${victim.name} is asked to compact at revision ${revision}`;
}

/** An erasure includes a defragmentation of every member. */
function defragment({ cluster, victim, random }: FaultContext): string | undefined {
  if (victim.running === undefined) return undefined;
  if (chance(random, 50)) {
    cluster.requests.stream(victim, services.maintenance.methods.eraseHistory, {}, rootMetadata, () => true);
    return `${victim.name} is asked to erase the history`;
  }
  void cluster.requests.send(victim, services.maintenance.methods.defragment, {});
  return `${victim.name} is asked to defragment`;
}

/** Transfers leadership to any member, including one that is down or lagging. */
function moveLeader({ cluster, random }: FaultContext): string | undefined {
  const leader = cluster.leader();
  const others = cluster.members.filter((member) => member !== leader && member.id !== undefined);
  if (leader === undefined || others.length === 0) return undefined;
  const target = pick(random, others);
  void cluster.requests.moveLeader(leader, target.id!);
  return `${leader.name} is asked to transfer leadership to ${target.name}`;
}
