/** Planted bugs in the handover of a fleet's seats. They were written along with its workload. */
import type { PlantedBug } from '../planted-bug.ts';

const rules = 'packages/server/src/discovery/seat-rules.ts';
const origin = 'the design of cluster.voters';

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
    file: 'packages/server/src/fleet/leader-finder.ts',
    from: 'if (response.confirmed) return response;',
    to: 'return response;',
  },
  {
    id: 'leaving-leader-keeps-seat',
    kind: 'liveness',
    origin,
    fault: 'A leader that leaves never transfers leadership, so the cluster keeps one voter too many.',
    file: rules,
    from: "mustWait ? undefined : { at: 'transfer' }",
    to: 'undefined',
  },
];
