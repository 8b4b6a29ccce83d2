/** Bugs in the Raft core: two leaders in one term, lost committed entries, and stuck members. */
import { type Bug, bugsIn } from '../bug.ts';

const ownTest = 'packages/raft/src/raw-node.test.ts';
const logTest = 'packages/raft/src/raft-log.test.ts';
const quorumTest = 'packages/raft/src/quorum.test.ts';
const scenarios = 'packages/raft/src/scenarios.test.ts';
const changeTest = 'packages/raft/src/confchange.test.ts';

export const raft: readonly Bug[] = [
  ...bugsIn('packages/raft/src/raft-log.ts', logTest, [
    {
      id: 'old-term-committed-by-counting',
      fault:
        'A leader commits an entry from an earlier term by counting replicas, and the next leader can overwrite it.',
      from: 'if (index <= this.#committed || !this.matchesTerm(index, term)) return false;',
      to: 'if (index <= this.#committed || index > this.lastIndex()) return false;',
    },
    {
      id: 'shorter-log-elected',
      fault: 'A candidate that lacks committed entries is elected.',
      from: '(last.term === ours && last.index >= this.lastIndex())',
      to: 'last.term === ours',
    },
    {
      id: 'entry-before-not-compared',
      fault: 'Entries are appended without checking the term of the previous entry, so logs diverge permanently.',
      from: 'if (!this.matchesTerm(previous.index, previous.term)) return undefined;',
      to: 'if (previous.index > this.lastIndex()) return undefined;',
    },
    {
      id: 'late-append-truncates',
      fault: 'A delayed append truncates newer entries that were already acknowledged.',
      from: 'const known = this.#countMatching(entries);',
      to: 'const known = Math.min(this.#countMatching(entries), 0);',
    },
    {
      id: 'commit-beyond-what-agrees',
      fault: 'A follower commits entries that have not been matched against the leader’s log.',
      from: 'this.commitTo(Math.min(committed, last));',
      to: 'this.commitTo(Math.min(committed, this.lastIndex()));',
    },
  ]),
  ...bugsIn('packages/raft/src/log-unstable.ts', 'packages/raft/src/log-unstable.test.ts', [
    {
      id: 'write-of-replaced-entries-counts',
      fault: 'A completed write marks entries as stable although they replaced the written ones in the meantime.',
      from: 'if (ours !== term) {',
      to: 'if (ours < 0) {',
    },
  ]),
  ...bugsIn('packages/raft/src/quorum.ts', quorumTest, [
    {
      id: 'half-commits',
      fault: 'Two of four voters are enough to commit.',
      from: 'return acked[count >> 1]!;',
      to: 'return acked[(count - 1) >> 1]!;',
    },
    {
      id: 'half-elects',
      fault: 'Two of four voters are enough to elect a leader, so the other two can elect a second one.',
      from: 'const quorum = (voters.length >> 1) + 1;',
      to: 'const quorum = (voters.length + 1) >> 1;',
    },
    {
      id: 'joint-commit-by-one-majority',
      fault: 'In a joint configuration, the incoming majority alone can commit.',
      from: 'return Math.min(incoming, majorityCommitted(voters.outgoing, acks));',
      to: 'return incoming;',
    },
    {
      id: 'joint-vote-by-one-majority',
      fault: 'In a joint configuration, the incoming and outgoing majorities can each elect a leader.',
      from: 'if (incoming === outgoing) return incoming;',
      to: 'if (outgoing !== undefined) return incoming;',
    },
  ]),
  ...bugsIn('packages/raft/src/tracker.ts', ownTest, [
    {
      id: 'learner-counts-for-quorum',
      fault: 'A learner counts toward the commit quorum.',
      from: 'return jointCommitted(this.#membership.voters, this);',
      to: `const { voters, learners } = this.#membership;
    return jointCommitted({ ...voters, incoming: [...voters.incoming, ...learners] }, this);`,
    },
  ]),
  ...bugsIn('packages/raft/src/election.ts', ownTest, [
    {
      id: 'second-vote',
      fault: 'A member votes for every candidate in the same term.',
      from: 'raft.vote === from || (raft.vote === noMember && raft.leader === noMember)',
      to: 'raft.leader === noMember',
    },
    {
      id: 'vote-not-kept',
      fault: 'A member does not record its vote.',
      from: 'raft.vote = from;',
      to: '',
      test: scenarios,
    },
    {
      id: 'learner-rejects-vote',
      violates: 'liveness',
      like: 'etcd 10998',
      fault: 'A member that has not learned of its promotion rejects a vote request that the cluster depends on.',
      from: 'if (!canVote || !raft.log.isUpToDate(',
      to: 'if (!canVote || raft.learner || !raft.log.isUpToDate(',
      test: scenarios,
    },
    {
      id: 'campaign-in-old-configuration',
      fault: 'A member campaigns although it has not applied a committed configuration change.',
      from: `if (raft.log.hasUnappliedConfChange()) {
    logger`,
      to: `if (raft.log.committed < 0) {
    logger`,
    },
  ]),
  ...bugsIn('packages/raft/src/raft.ts', ownTest, [
    {
      id: 'vote-lost-by-restart',
      fault: 'A restarted member votes a second time in the same term.',
      from: 'this.vote = hardState.vote;',
      to: '',
    },
    {
      id: 'term-not-checked',
      fault: 'Appends from a deposed leader are accepted and overwrite its successor’s entries.',
      from: `this.#handleLowerTerm(message);
      return false;`,
      to: `this.#handleLowerTerm(message);
      return true;`,
    },
    {
      id: 'acknowledged-before-append',
      fault: 'A follower acknowledges entries before they are durable.',
      from: 'type === MessageType.MSG_APP_RESP ||',
      to: '(type === MessageType.MSG_APP_RESP && message.to === this.id) ||',
    },
    {
      id: 'vote-sent-before-append',
      fault: 'A vote is sent before it is durable.',
      from: 'type === MessageType.MSG_VOTE_RESP ||\n      type',
      to: '(type === MessageType.MSG_VOTE_RESP && message.to === this.id) ||\n      type',
    },
    {
      id: 'write-of-older-term-counts',
      fault: 'A write that completes in a later term marks re-appended entries with the same index and term as stable.',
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
      fault: 'A learner starts an election.',
      from: '!progress.learner && ',
      to: '',
    },
    {
      id: 'pre-vote-raises-terms',
      fault: 'A member that rejoins after a partition raises the term of all other members and deposes the leader.',
      from: 'if (type === MessageType.MSG_PRE_VOTE) return true;',
      to: '',
    },
    {
      id: 'fresh-leader-deposed',
      fault: 'Members grant votes although they have recently heard from the leader.',
      from: 'if (this.#hasRecentLeader() && ',
      to: 'if (this.term < 0 && ',
      test: scenarios,
    },
    {
      id: 'second-change-after-election',
      fault: 'A new leader accepts a configuration change while one from its predecessor is still unapplied.',
      from: 'this.pendingConfIndex = this.log.lastIndex();',
      to: '',
    },
    {
      id: 'uncommitted-bytes-leak',
      fault: 'Applied entries still count as uncommitted bytes, until the leader drops every proposal.',
      from: 'this.uncommittedBytes = Math.max(0, this.uncommittedBytes - payloadSizeBytes(entries));',
      to: '',
    },
    {
      id: 'configuration-two-steps-old',
      fault: 'After a restart, a member campaigns with a configuration that is two changes old.',
      from: 'this.log.commitTo(this.log.provenByConfChanges());',
      to: '',
    },
  ]),
  ...bugsIn('packages/raft/src/step-follower.ts', ownTest, [
    {
      id: 'snapshot-over-newer-entries',
      fault: 'A snapshot discards later entries that the member had acknowledged.',
      from: 'if (log.matchesTerm(metadata.index, metadata.term)) {',
      to: 'if (metadata.index < 0) {',
    },
    {
      id: 'old-snapshot-installed',
      fault: 'A duplicate snapshot rolls the member back.',
      from: ' || metadata.index <= log.committed) return false;',
      to: ') return false;',
      test: scenarios,
    },
    {
      id: 'late-pre-vote-counts',
      fault: 'A pre-vote granted for an earlier term counts toward the current campaign.',
      from: ' && (message.reject || message.term === raft.term + 1))',
      to: ')',
    },
  ]),
  ...bugsIn('packages/raft/src/step-leader.ts', ownTest, [
    {
      id: 'no-quorum-check',
      violates: 'liveness',
      like: 'openraft 2080',
      fault: 'A leader without a quorum does not step down, so its clients wait forever.',
      from: 'if (!tracker.quorumActive()) {',
      to: 'if (term < 0) {',
    },
    {
      id: 'transfer-to-lagging-member',
      fault: 'Leadership is transferred to a lagging member, and the election fails.',
      from: `if (progress.match === raft.log.lastIndex()) sendTimeoutNow(raft);
  else`,
      to: `if (progress.match >= 0) sendTimeoutNow(raft);
  else`,
    },
    {
      id: 'in-flight-leak',
      violates: 'liveness',
      like: 'etcd-io/raft commit 4967cff',
      fault: 'Acknowledged appends still count as in flight, until replication to the follower stops.',
      from: 'progress.inflights.freeTo(index);',
      to: '',
      test: scenarios,
    },
    {
      id: 'stuck-in-probe',
      fault: 'A caught-up follower stays in the probe state and receives one append at a time.',
      from: 'progress.state === ProgressState.probe && progress.match === index && isPosition;',
      to: 'false;',
      test: scenarios,
    },
  ]),
  ...bugsIn('packages/raft/src/confchange.ts', changeTest, [
    {
      id: 'two-voters-at-once',
      fault: 'Two voters change in one step, so the old and new quorums may not overlap.',
      from: 'draft.incoming) > 1) {',
      to: 'draft.incoming) > 2) {',
    },
    {
      id: 'joint-configuration-lost',
      fault: 'A restart in a joint configuration loses the outgoing voters.',
      from: 'outgoing: sortedIds(state.votersOutgoing) },',
      to: 'outgoing: [] },',
    },
  ]),
  ...bugsIn('packages/raft/src/reconfigure.ts', ownTest, [
    {
      id: 'change-before-first-commit',
      fault:
        'A leader changes the configuration before committing in its term, which can conflict with its predecessor’s change.',
      from: "if (!raft.committedInTerm && !tracker.isSingleton) return 'nothing is committed in this term yet';",
      to: '',
      test: scenarios,
    },
    {
      id: 'two-changes-at-once',
      fault: 'A configuration change is appended while another one is still unapplied.',
      from: 'if (raft.pendingConfIndex > log.applied)',
      to: 'if (raft.pendingConfIndex < 0)',
    },
    {
      id: 'removed-leader-leads',
      fault: 'A removed leader does not step down and accepts proposals that it cannot commit.',
      from: 'if (own === undefined || own.learner) {',
      to: 'if (own?.learner === true) {',
      test: scenarios,
    },
  ]),
  {
    id: 'vote-blocks-pre-vote',
    violates: 'liveness',
    like: 'etcd 8525',
    fault: 'Members that voted for the failed leader reject all other pre-votes, so no successor is elected.',
    file: 'packages/raft/src/election.ts',
    from: ' || (preVote && message.term > raft.term);',
    to: ';',
  },
  {
    id: 'higher-term-member-stuck',
    violates: 'liveness',
    like: 'etcd 8525',
    fault: 'A member whose election failed ignores the leader of the lower term, and never serves requests again.',
    file: 'packages/raft/src/raft.ts',
    from: 'if (checkQuorum || preVote || !this.promotable) this.send(',
    to: 'if (!this.promotable) this.send(',
  },
  {
    id: 'transfer-never-aborted',
    violates: 'liveness',
    like: 'hashicorp/raft 493',
    fault: 'After a leadership transfer fails, the leader accepts no more writes.',
    file: 'packages/raft/src/raft.ts',
    from: '++this.transferElapsed < this.config.electionTicks',
    to: 'this.transferElapsed < this.config.electionTicks',
  },
  {
    id: 'lost-probe-not-retried',
    violates: 'liveness',
    like: 'etcd-io/raft commit 85e68cf',
    fault: 'A follower whose probe was lost responds to heartbeats, but gets no more entries from that leader.',
    file: 'packages/raft/src/step-leader.ts',
    from: 'if (isLagging && progress.takeRetry())',
    to: 'if (isLagging && !progress.paused)',
  },
  {
    id: 'pre-votes-count-as-votes',
    violates: 'safety',
    fault: 'A candidate keeps its pre-votes, so two members that campaign concurrently both lead the same term.',
    file: 'packages/raft/src/raft.ts',
    from: 'this.abortLeaderTransfer();\n    this.tracker.resetVotes();',
    to: 'this.abortLeaderTransfer();',
  },
];
