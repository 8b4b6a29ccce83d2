/** Bugs in fleets: discovery, the handover of seats, and recovery. */
import type { Bug } from '../bug.ts';

const rules = 'packages/fleet/src/seat-rules.ts';

export const fleet: readonly Bug[] = [
  {
    id: 'seat-released-before-successor',
    violates: 'safety',
    fault: 'A leaving voter is removed before its successor is promoted, so the cluster falls below its target.',
    file: rules,
    from: 'const expired = voters.filter((voter) => isAbsentFor(voter, view.graceMs));',
    to: 'const expired = voters.filter((voter) => isAbsentFor(voter, view.graceMs) || isLeaving(voter));',
  },
  {
    id: 'seat-grace-ignored',
    violates: 'safety',
    fault: 'A voter is replaced as soon as it disconnects, so an ordinary restart moves the data.',
    file: rules,
    from: 'return absentMs !== undefined && absentMs >= limitMs;',
    to: 'return absentMs !== undefined && (absentMs >= limitMs || limitMs < downMs);',
  },
  {
    id: 'seat-removal-unconfirmed',
    violates: 'safety',
    fault: 'A replica trusts the member list of a lagging member, and discards its data while it still has a seat.',
    file: 'packages/fleet/src/leader-finder.ts',
    from: 'if (response.confirmed) return response;',
    to: 'return response;',
  },
  {
    id: 'leaving-leader-keeps-seat',
    violates: 'liveness',
    fault: 'A leader that leaves never transfers leadership, so the cluster keeps one voter too many.',
    file: rules,
    from: "awaitsReports(view, healthy) ? undefined : { at: 'transfer' }",
    to: 'undefined',
  },
  {
    id: 'seatless-directory-starts-alone',
    violates: 'safety',
    fault: 'A script without the cluster option turns the directory of a replica without a seat into a second cluster.',
    file: 'packages/formation/src/directory-check.ts',
    from: "isSeatless ? 'seatless' : 'empty'",
    to: "'empty'",
  },
  {
    id: 'restarted-replica-ready-early',
    violates: 'safety',
    fault: 'An empty replica waits for a healthy cluster only on its first attempt to open.',
    file: 'packages/fleet/src/fleet-discovery.ts',
    from: 'if (stored?.peerUrls?.join() === peerUrls.join()) return stored;',
    to: "if (stored?.peerUrls?.join() === peerUrls.join()) return disk.remove('never-opened').then(() => stored);",
  },
  {
    id: 'ready-while-voter-down',
    violates: 'safety',
    fault: 'An empty replica opens while a voter is missing, so a surge deployment deletes a second disk.',
    file: 'packages/fleet/src/readiness.ts',
    from: 'missing.length === 0 || canLoseVoter(available, seats)',
    to: 'available.length > 0',
  },
  {
    id: 'moved-voters-not-dialed',
    violates: 'liveness',
    fault: 'Voters are dialed only at their listed addresses, so they never meet after all of them have moved.',
    file: 'packages/formation/src/peer-locator.ts',
    from: 'runtime.peers.found?.(id, url)',
    to: 'void url',
  },
  {
    id: 'replay-reports-past-epoch',
    test: 'packages/server/src/membership/peer-admission.test.ts',
    fault: 'The survivor of a forced recovery reports its old epoch while it replays its log, so its peers reject it.',
    file: 'packages/server/src/membership/peer-admission.ts',
    from: 'epochOf([...members.removedIds(), ...unapplied.removedIds])',
    to: 'members.has(memberId) ? epochOf(members.removedIds()) : unknownEpoch',
  },
  {
    id: 'recovery-bump-ignores-clock',
    violates: 'safety',
    fault:
      'Every restore adds the same bump, so a second restore of one backup repeats the fencing tokens of the first.',
    file: 'packages/server/src/start/recovered-revision.ts',
    from: 'byClock > revision && elapsedMs > elapsedMsMin ? byClock : revision + bumpWithoutClock',
    to: 'revision + bumpWithoutClock',
  },
  {
    id: 'restore-inferred-from-member-ids',
    violates: 'liveness',
    fault: 'A fleet takes an earlier one at the same addresses for its restored backup, and stops.',
    file: 'packages/formation/src/lineage.ts',
    from: 'return isLater && hasPredecessor(other, own) &&',
    to: 'return isLater && own.members.some(({ id }) => id !== standaloneMemberId && hasRemoved(other, id)) &&',
  },
  {
    id: 'fleet-bootstrap-ignores-spares',
    violates: 'safety',
    fault:
      'An empty replica checks only its own cluster ID before it bootstraps, so new replicas that reach only a spare start a second, empty cluster.',
    file: 'packages/formation/src/discover.ts',
    from: '    const client = [own, ...others].find(({ clusterId }) => clusterId !== 0n);',
    to: '    const client = own.clusterId === 0n ? undefined : own;',
  },
  {
    id: 'fleet-lineage-lost-after-full-replacement',
    violates: 'liveness',
    fault:
      'A cluster recognizes a replica only if one of its known members remains, so a spare that missed the replacement of all voters is rejected as foreign forever.',
    file: 'packages/formation/src/lineage.ts',
    from: '  const removed = known.members.filter(({ id }) => wasRemoved(id));',
    to: '  const removed = known.members.filter(({ id }) => wasRemoved(id) && remaining.length > 0);',
  },
  {
    id: 'fleet-streams-stay-on-dropped-voter',
    violates: 'liveness',
    fault:
      'Calls in flight are left to drain when their voter stops serving, so the watches of a spare stall on a voter that is partitioned from the cluster.',
    file: 'packages/fleet/src/voter-channel.ts',
    from: "      const error = unavailable('the voter no longer serves calls', connection.target.url, true);\n      for (const call of [...connection.calls]) call.abort(error);\n",
    to: '',
  },
];
