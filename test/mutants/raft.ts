/**
 * Faults of the Raft core: two leaders, entries that were committed and are lost, members that
 * hang.
 */
import { faultsIn, type Mutant } from './mutant.ts';

const ownTest = 'packages/raft/src/raw-node.test.ts';
const logTest = 'packages/raft/src/raft-log.test.ts';
const quorumTest = 'packages/raft/src/quorum.test.ts';
const scenarios = 'packages/raft/src/scenarios.test.ts';
const changeTest = 'packages/raft/src/confchange.test.ts';

export const raft: readonly Mutant[] = [
  ...faultsIn('packages/raft/src/raft-log.ts', logTest, [
    {
      id: 'old-term-committed-by-counting',
      fault: 'A leader commits an entry of an older term because a majority has it; the next leader may replace it.',
      from: 'if (index <= this.#committed || !this.matchesTerm(index, term)) return false;',
      to: 'if (index <= this.#committed || index > this.lastIndex()) return false;',
    },
    {
      id: 'shorter-log-elected',
      fault: 'A candidate is elected that lacks committed entries.',
      from: '(last.term === ours && last.index >= this.lastIndex())',
      to: 'last.term === ours',
    },
    {
      id: 'entry-before-not-compared',
      fault: 'Entries are appended behind one of another term, and the logs differ for ever.',
      from: 'if (!this.matchesTerm(previous.index, previous.term)) return undefined;',
      to: 'if (previous.index > this.lastIndex()) return undefined;',
    },
    {
      id: 'late-append-truncates',
      fault: 'An append that arrives late cuts off newer entries that were acknowledged.',
      from: 'const known = this.#countMatching(entries);',
      to: 'const known = Math.min(this.#countMatching(entries), 0);',
    },
    {
      id: 'commit-beyond-what-agrees',
      fault: 'A follower commits entries of its own that the leader has not compared yet.',
      from: 'this.commitTo(Math.min(committed, last));',
      to: 'this.commitTo(Math.min(committed, this.lastIndex()));',
    },
  ]),
  ...faultsIn('packages/raft/src/log-unstable.ts', 'packages/raft/src/log-unstable.test.ts', [
    {
      id: 'write-of-replaced-entries-counts',
      fault: 'The end of a write vouches for entries that replaced the written ones meanwhile.',
      from: 'if (ours !== term) {',
      to: 'if (ours < 0) {',
    },
  ]),
  ...faultsIn('packages/raft/src/quorum.ts', quorumTest, [
    {
      id: 'half-commits',
      fault: 'Two of four voters are enough to commit.',
      from: 'return acked[count >> 1]!;',
      to: 'return acked[(count - 1) >> 1]!;',
    },
    {
      id: 'half-elects',
      fault: 'Two of four voters are enough to elect a leader, and the other two elect another.',
      from: 'const quorum = (voters.length >> 1) + 1;',
      to: 'const quorum = (voters.length + 1) >> 1;',
    },
    {
      id: 'joint-commit-by-one-majority',
      fault: 'While the members change, the new majority commits alone.',
      from: 'return Math.min(incoming, majorityCommitted(voters.outgoing, acks));',
      to: 'return incoming;',
    },
    {
      id: 'joint-vote-by-one-majority',
      fault: 'While the members change, the new majority elects a leader alone, and the old one another.',
      from: 'if (incoming === outgoing) return incoming;',
      to: 'if (outgoing !== undefined) return incoming;',
    },
  ]),
  ...faultsIn('packages/raft/src/tracker.ts', ownTest, [
    {
      id: 'learner-counts-for-majority',
      fault: 'Entries are committed that the leader and a learner have.',
      from: 'return jointCommitted(this.#membership.voters, this);',
      to: `const { voters, learners } = this.#membership;
    return jointCommitted({ ...voters, incoming: [...voters.incoming, ...learners] }, this);`,
    },
  ]),
  ...faultsIn('packages/raft/src/election.ts', ownTest, [
    {
      id: 'second-vote',
      fault: 'A member votes for everybody who asks in one term.',
      from: 'raft.vote === from || (raft.vote === noMember && raft.leader === noMember)',
      to: 'raft.leader === noMember',
    },
    {
      id: 'vote-not-kept',
      fault: 'A member does not remember whom it voted for.',
      from: 'raft.vote = from;',
      to: '',
      test: scenarios,
    },
    {
      id: 'learner-refuses-vote',
      fault: 'A new voter that has not heard of its promotion refuses the vote that is needed for it.',
      from: 'if (!canVote || !raft.log.isUpToDate(',
      to: 'if (!canVote || raft.learner || !raft.log.isUpToDate(',
      test: scenarios,
    },
    {
      id: 'campaign-in-old-configuration',
      fault: 'A member stands for election although it has not applied a committed change of the members.',
      from: `if (raft.log.hasUnappliedConfChange()) {
    logger`,
      to: `if (raft.log.committed < 0) {
    logger`,
    },
  ]),
  ...faultsIn('packages/raft/src/raft.ts', ownTest, [
    {
      id: 'vote-lost-by-restart',
      fault: 'A restarted member votes again in the term in which it voted before.',
      from: 'this.vote = hardState.vote;',
      to: '',
    },
    {
      id: 'term-not-checked',
      fault: 'A deposed leader goes on to append, and replaces entries of its successor.',
      from: `this.#handleLowerTerm(message);
      return false;`,
      to: `this.#handleLowerTerm(message);
      return true;`,
    },
    {
      id: 'acknowledged-before-append',
      fault: 'A follower acknowledges entries that its disk does not have yet.',
      from: 'type === MessageType.MSG_APP_RESP ||',
      to: '(type === MessageType.MSG_APP_RESP && message.to === this.id) ||',
    },
    {
      id: 'vote-sent-before-append',
      fault: 'A vote leaves before the disk has it.',
      from: 'type === MessageType.MSG_VOTE_RESP ||\n      type',
      to: '(type === MessageType.MSG_VOTE_RESP && message.to === this.id) ||\n      type',
    },
    {
      id: 'write-of-older-term-counts',
      fault: 'A write that ends in a later term vouches for entries that came back with the same index and term.',
      from: `this.#snapshotStored(message);
        return;
      default:`,
      to: `this.#snapshotStored(message);
        if (message.index !== 0) this.log.unstable.stableTo(message.index, message.logTerm);
        return;
      default:`,
    },
    {
      id: 'learner-campaigns',
      fault: 'A learner stands for election.',
      from: '!progress.learner && ',
      to: '',
    },
    {
      id: 'pre-vote-raises-terms',
      fault: 'A member that was cut off raises the term of all others when it returns, and deposes the leader.',
      from: 'if (type === MessageType.MSG_PRE_VOTE) return true;',
      to: '',
    },
    {
      id: 'fresh-leader-deposed',
      fault: 'Members help to depose a leader that they heard from just now.',
      from: 'if (this.#hasRecentLeader() && ',
      to: 'if (this.term < 0 && ',
      test: scenarios,
    },
    {
      id: 'second-change-after-election',
      fault: 'A new leader accepts a change of the members while one of its predecessor is not applied.',
      from: 'this.pendingConfIndex = this.log.lastIndex();',
      to: '',
    },
    {
      id: 'uncommitted-bytes-leak',
      fault: 'What was applied still counts as uncommitted, until the leader drops every proposal.',
      from: 'this.uncommittedBytes = Math.max(0, this.uncommittedBytes - payloadSizeBytes(entries));',
      to: '',
    },
    {
      id: 'configuration-two-steps-old',
      fault: 'After a restart a member campaigns among voters of two changes ago.',
      from: 'this.log.commitTo(this.log.provenByConfChanges());',
      to: '',
    },
  ]),
  ...faultsIn('packages/raft/src/step-follower.ts', ownTest, [
    {
      id: 'snapshot-over-newer-entries',
      fault: 'A snapshot throws away entries behind it that the member had acknowledged.',
      from: 'if (log.matchesTerm(metadata.index, metadata.term)) {',
      to: 'if (metadata.index < 0) {',
    },
    {
      id: 'old-snapshot-taken',
      fault: 'A snapshot that arrives twice takes the member back.',
      from: ' || metadata.index <= log.committed) return false;',
      to: ') return false;',
      test: scenarios,
    },
    {
      id: 'late-pre-vote-counts',
      fault: 'A grant for an earlier term counts for the present candidacy.',
      from: ' && (message.reject || message.term === raft.term + 1))',
      to: ')',
    },
  ]),
  ...faultsIn('packages/raft/src/step-leader.ts', ownTest, [
    {
      id: 'no-quorum-check',
      fault: 'A leader that reaches no majority goes on to lead, and its clients wait for ever.',
      from: 'if (!tracker.quorumActive()) {',
      to: 'if (term < 0) {',
    },
    {
      id: 'transfer-before-level',
      fault: 'Leadership is handed to a member that lacks entries, and the election fails.',
      from: `if (progress.match === raft.log.lastIndex()) sendTimeoutNow(raft);
  else`,
      to: `if (progress.match >= 0) sendTimeoutNow(raft);
  else`,
    },
    {
      id: 'in-flight-leak',
      fault: 'Answered appends still count as in flight, until the follower is sent nothing any more.',
      from: 'progress.inflights.freeTo(index);',
      to: '',
      test: scenarios,
    },
    {
      id: 'stuck-in-probe',
      fault: 'A follower that has everything is probed for ever, one append at a time.',
      from: 'progress.state === ProgressState.probe && progress.match === index;',
      to: 'false;',
      test: scenarios,
    },
  ]),
  ...faultsIn('packages/raft/src/confchange.ts', changeTest, [
    {
      id: 'two-voters-at-once',
      fault: 'Two voters change in one step: the old and the new majority need not meet.',
      from: 'draft.incoming) > 1) {',
      to: 'draft.incoming) > 2) {',
    },
    {
      id: 'joint-configuration-lost',
      fault: 'A restart in the midst of a change forgets the old voters.',
      from: 'outgoing: sortedIds(state.votersOutgoing) },',
      to: 'outgoing: [] },',
    },
  ]),
  ...faultsIn('packages/raft/src/reconfigure.ts', ownTest, [
    {
      id: 'change-before-first-commit',
      fault: 'A leader changes the members before it has committed in its term; its predecessor may have done so, too.',
      from: "if (!raft.committedInTerm && !tracker.isSingleton) return 'nothing is committed in this term yet';",
      to: '',
      test: scenarios,
    },
    {
      id: 'two-changes-at-once',
      fault: 'A change of the members is appended while another one is not applied.',
      from: 'if (raft.pendingConfIndex > log.applied)',
      to: 'if (raft.pendingConfIndex < 0)',
    },
    {
      id: 'removed-leader-leads',
      fault: 'A leader that was removed stays, and takes proposals that it cannot commit.',
      from: 'if (own === undefined || own.learner) {',
      to: 'if (own?.learner === true) {',
      test: scenarios,
    },
  ]),
];
