/** Planted bugs in the handover of a fleet's seats. They were written along with its workload. */
import type { PlantedBug } from '../planted-bug.ts';

const rules = 'packages/fleet/src/seat-rules.ts';
const origin = 'the design of cluster.voters';
const deployments = 'the deployment bugs that 0.11.0 fixed';
const recoveries = 'the design of forced recovery and restore';

export const bugs: readonly PlantedBug[] = [
  {
    id: 'seat-released-before-successor',
    kind: 'safety',
    origin,
    fault: 'A leaving voter is removed before its successor is promoted, so the cluster falls below its target.',
    file: rules,
    from: 'const expired = voters.filter((voter) => isAbsentFor(voter, view.graceMs));',
    to: 'const expired = voters.filter((voter) => isAbsentFor(voter, view.graceMs) || isLeaving(voter));',
  },
  {
    id: 'seat-grace-ignored',
    kind: 'safety',
    origin,
    fault: 'A voter is replaced as soon as it disconnects, so an ordinary restart moves the data.',
    file: rules,
    from: 'return absentMs !== undefined && absentMs >= limitMs;',
    to: 'return absentMs !== undefined && (absentMs >= limitMs || limitMs < downMs);',
  },
  {
    id: 'seat-removal-unconfirmed',
    kind: 'safety',
    origin,
    fault: 'A replica trusts the member list of a lagging member, and discards its data while it still has a seat.',
    file: 'packages/fleet/src/leader-finder.ts',
    from: 'if (response.confirmed) return response;',
    to: 'return response;',
  },
  {
    id: 'leaving-leader-keeps-seat',
    kind: 'liveness',
    origin,
    fault: 'A leader that leaves never transfers leadership, so the cluster keeps one voter too many.',
    file: rules,
    from: "awaitsReports(view, healthy) ? undefined : { at: 'transfer' }",
    to: 'undefined',
  },
  {
    id: 'seatless-directory-starts-alone',
    kind: 'safety',
    origin: deployments,
    fault: 'A script without the cluster option turns the directory of a replica without a seat into a second cluster.',
    file: 'packages/formation/src/directory-check.ts',
    from: "isSeatless ? 'seatless' : 'empty'",
    to: "'empty'",
  },
  {
    id: 'restarted-replica-ready-early',
    kind: 'safety',
    origin: deployments,
    fault: 'An empty replica waits for a healthy cluster only on its first attempt to open.',
    file: 'packages/fleet/src/fleet-discovery.ts',
    from: 'if (stored?.peerUrls?.join() === peerUrls.join()) return stored;',
    to: "if (stored?.peerUrls?.join() === peerUrls.join()) return disk.remove('never-opened').then(() => stored);",
  },
  {
    id: 'ready-while-voter-down',
    kind: 'safety',
    origin: deployments,
    fault: 'An empty replica opens while a voter is missing, so a surge deployment deletes a second disk.',
    file: 'packages/fleet/src/readiness.ts',
    from: 'missing.length === 0 || canLoseVoter(available, seats)',
    to: 'available.length > 0',
  },
  {
    id: 'moved-voters-not-dialed',
    kind: 'liveness',
    origin: deployments,
    fault: 'Voters are dialed only at their listed addresses, so they never meet after all of them have moved.',
    file: 'packages/formation/src/peer-locator.ts',
    from: 'runtime.peers.found?.(id, url)',
    to: 'void url',
  },
  {
    id: 'replay-reports-past-epoch',
    kind: 'safety',
    origin: recoveries,
    fault: 'The survivor of a forced recovery reports its old epoch while it replays its log, so its peers reject it.',
    file: 'packages/server/src/membership/peer-admission.ts',
    from: 'epochOf([...members.removedIds(), ...unapplied.removedIds])',
    to: 'members.has(memberId) ? epochOf(members.removedIds()) : unknownEpoch',
  },
  {
    id: 'restore-inferred-from-member-ids',
    kind: 'liveness',
    origin: recoveries,
    fault: 'A fleet takes an earlier one at the same addresses for its restored backup, and stops.',
    file: 'packages/formation/src/lineage.ts',
    from: 'return isLater && hasPredecessor(other, own) &&',
    to: 'return isLater && own.members.some(({ id }) => id !== standaloneMemberId && hasRemoved(other, id)) &&',
  },
];
