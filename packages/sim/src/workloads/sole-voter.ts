/**
 * Grows one member to three and shrinks it back, while all members read densely. A sole voter reads
 * locally, so it must stop doing that before another member can lead without it.
 */
import { logUniform, pick } from '../cluster/random.ts';
import { leaderFaults } from '../faults/compound-faults.ts';
import { holderFaults } from '../faults/read-lease-faults.ts';
import { LocalReaders } from './local-reads.ts';
import { Operator } from './membership.ts';
import { replayFault } from './replays.ts';
import type { Workload, WorkloadContext, WorkloadType } from './workload.ts';

export const soleVoterWorkload: WorkloadType = {
  name: 'sole-voter',
  changesMembers: true,
  sizes: [1],
  // It runs the readers of `local-reads` itself, and some seeds give the members read leases.
  excludes: ['local-reads', 'clock-jump'],
  faults: [...leaderFaults, ...holderFaults, replayFault],
  // The strict check would delay each addition by five seconds.
  settings: () => ({ strictReconfigCheck: false, maxLearners: 2 }),
  start,
};

function start(context: WorkloadContext): Workload {
  const { cluster, scheduler, random } = context;
  const { members, sometimes } = cluster;
  const readLocally = sometimes.declare('sole voter: a read is local after growing to three and shrinking back', 40);
  const growAndShrink = async (): Promise<void> => {
    const restMs = logUniform(random, 50, 1_000);
    const rest = () => scheduler.sleep(random.below(restMs));
    await rest();
    const removable = () => members.filter((member) => operator.isRemovable(member));
    do {
      for (; members.length < 3; await rest()) await operator.add();
      for (; removable().length > 0; await rest()) await operator.remove(pick(random, removable()));
      readLocally(members.length === 1 && readers.readsLocally(members[0]!));
      await rest();
    } while (!operator.isHealed);
    readers.stop();
  };
  const readers = new LocalReaders(context);
  const operator: Operator = new Operator(context, growAndShrink);
  return {
    healed: (quorum) => operator.healed(quorum),
    waitingFor: () => operator.waitingFor(),
    stop: () => readers.stop(),
    probe: () => readers.probe(),
    check: () => operator.check(),
  };
}
