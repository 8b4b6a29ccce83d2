/**
 * Faults of changing members: clusters that stop, and members that come back without their vote.
 */
import { faultsIn, type Mutant } from './mutant.ts';

const storeTest = 'packages/apply/src/membership-store.test.ts';
const rulesTest = 'packages/server/src/membership/cluster-rules.test.ts';
const admissionTest = 'packages/server/src/membership/peer-admission.test.ts';

export const membership: readonly Mutant[] = [
  ...faultsIn('packages/apply/src/membership-store.ts', storeTest, [
    {
      id: 'removed-member-returns',
      fault: 'The id of a removed member can be added again, and its old data directory takes part.',
      from: "if (this.#removed.has(member.id)) throw new KvError('memberNotFound');",
      to: '',
    },
    {
      id: 'other-data-directory',
      fault: 'A member that lost its disk goes on under its id, without the votes it gave.',
      from: "if (isOther) throw new KvError('memberExist');",
      to: '',
    },
    {
      id: 'learner-promoted-by-update',
      fault: 'A learner counts as a voter as soon as its address changes.',
      from: 'peerUrls: [...change.peerUrls] });',
      to: 'peerUrls: [...change.peerUrls], isLearner: false });',
    },
    {
      id: 'last-voter-removed',
      fault: 'The last voter can be removed, and nobody can change anything any more.',
      from: ' && this.#voterCount === 1)',
      to: ' && this.#voterCount === 0)',
    },
  ]),
  ...faultsIn('packages/server/src/membership/cluster-rules.ts', rulesTest, [
    {
      id: 'removal-stops-the-cluster',
      fault: 'A healthy member is removed although those that are left are no majority.',
      from: 'if (healthyCount(view, voters) - 1 < quorumOf(voters.length - 1))',
      to: 'if (healthyCount(view, voters) < quorumOf(voters.length - 1))',
    },
    {
      id: 'empty-learner-promoted',
      fault: 'A learner becomes a voter before it has the log, and writes wait for it.',
      from: 'match.learner < match.leader * readyShare',
      to: 'match.learner < 0',
    },
    {
      id: 'members-that-never-ran-count',
      fault: 'A voter is added while others have never been started, and the cluster stops.',
      from: "return members.filter((member) => member.name !== '').length;",
      to: 'return members.length;',
    },
  ]),
  ...faultsIn('packages/server/src/membership/peer-admission.ts', admissionTest, [
    {
      id: 'removal-told-before-it-is-durable',
      fault: 'A member deletes its data because of a removal that the others forget in a power failure.',
      from: 'makeDurable().then(',
      to: 'Promise.resolve(makeDurable).then(',
    },
    {
      id: 'wiped-member-admitted',
      fault: 'Messages are taken from a member whose data directory is another than at first.',
      from: 'if (known !== 0n && known !== incarnation) return PeerRejection.otherIncarnation;',
      to: '',
    },
  ]),
  ...faultsIn('packages/server/src/membership/cluster-server.ts', 'packages/sim/src/membership.test.ts', [
    {
      id: 'removal-answered-before-it-is-durable',
      fault: 'Of two members one removes the other, loses power, and waits for the vote of a deleted disk.',
      from: 'await this.#options.live.state.commits.commitDurably();',
      to: '',
    },
  ]),
  ...faultsIn('packages/server/src/membership/feature-gate.ts', 'packages/server/src/membership/feature-gate.test.ts', [
    {
      id: 'absent-member-too-old',
      fault: 'The cluster uses a new feature although a member that is away may not know it.',
      from: 'program === undefined || !isAtLeast(program, needed)',
      to: 'program !== undefined && !isAtLeast(program, needed)',
    },
  ]),
  ...faultsIn('packages/server/src/discovery/join-rules.ts', 'packages/server/src/discovery/join-rules.test.ts', [
    {
      id: 'learner-of-another-machine',
      fault: 'A new member is given the id of a learner that runs already.',
      from: 'isLearner && incarnation === 0n && ',
      to: 'isLearner && ',
    },
  ]),
];
