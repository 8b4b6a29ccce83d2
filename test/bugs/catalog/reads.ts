/** Bugs in linearizable reads: responses that miss acknowledged writes. */
import { type Bug, bugsIn } from '../bug.ts';

const coreTest = 'packages/raft/src/raw-node.test.ts';
const quorumTest = 'packages/raft/src/read-index.test.ts';
const confirmations = 'packages/raft/src/read-confirmations.test.ts';
const localStore = 'packages/server/src/ranges/local-store.ts';
const ownTest = 'packages/server/src/consensus/read-index.test.ts';

export const reads: readonly Bug[] = [
  ...bugsIn('packages/raft/src/read-index.ts', coreTest, [
    {
      id: 'read-without-quorum',
      fault: 'A leader serves reads without confirming its leadership.',
      like: 'etcd 741',
      from: 'if (tracker.isSingleton && tracker.isVoter(raft.id)) {',
      to: 'if (tracker.isVoter(raft.id)) {',
    },
    {
      id: 'read-before-first-commit',
      violates: 'safety',
      fault: 'A new leader serves reads at a commit index lower than its predecessor’s.',
      like: 'etcd 7331',
      from: 'if (!raft.committedInTerm) {',
      to: 'if (raft.term < 0) {',
    },
    {
      id: 'commit-index-in-heartbeat',
      fault: 'A heartbeat makes a follower commit entries that it does not have.',
      from: 'const commit = Math.min(progress.match, raft.log.committed);',
      to: 'const commit = raft.log.committed;',
    },
  ]),
  ...bugsIn('packages/raft/src/read-index.ts', quorumTest, [
    {
      id: 'any-requester-confirms',
      violates: 'safety',
      like: 'tikv/raft-rs 427',
      fault: 'A leader and any requester count as a quorum, even a learner or one of five voters.',
      from: ' && isJointQuorum(raft.tracker.membership.voters, [raft.id, from]);',
      to: ' && from !== raft.id;',
    },
    {
      id: 'requester-of-any-term-confirms',
      fault: 'A request confirms the leader although it was not sent in the leader’s term.',
      from: 'return term === raft.term && ',
      to: 'return term >= 0 && ',
    },
    {
      id: 'request-confirms-other-reads',
      fault: 'A follower’s request also confirms the pending reads, which may have arrived after it was sent.',
      from: '    if (isSelfConfirming(raft, request)) respondToRead(',
      to: `    if (isSelfConfirming(raft, request)) {
      readConfirmations.acknowledge(request.from, readConfirmations.lastPendingContext() ?? emptyBytes);
      respondToConfirmedReads(raft);
    }
    if (isSelfConfirming(raft, request)) respondToRead(`,
    },
    {
      id: 'follower-read-before-first-commit',
      violates: 'safety',
      fault: 'A new leader responds to a follower’s read before it has committed an entry of its term.',
      like: 'etcd 7331',
      from: 'if (!raft.committedInTerm) {',
      to: 'if (!raft.committedInTerm && !isSelfConfirming(raft, request)) {',
    },
    {
      id: 'reads-never-hedged',
      fault: 'Reads wait for the next periodic heartbeat when the follower that was asked is down.',
      from: 'if (raft.readConfirmations.needsHedge(round)) broadcastHeartbeat(raft);',
      to: '',
    },
  ]),
  ...bugsIn('packages/raft/src/quorum.ts', quorumTest, [
    {
      id: 'requester-ignores-outgoing-voters',
      fault: 'In a joint configuration, a leader and a requester need a majority of only the incoming voters.',
      from: ' && (outgoing.length === 0 || isMajority(outgoing, members));',
      to: ';',
    },
    {
      id: 'requester-makes-half',
      fault: 'A leader and a requester count as a quorum of four voters.',
      from: 'return count > voters.length / 2;',
      to: 'return count >= voters.length / 2;',
    },
  ]),
  ...bugsIn('packages/raft/src/read-confirmations.ts', confirmations, [
    {
      id: 'old-confirmation',
      violates: 'safety',
      fault: 'A delayed response to an earlier heartbeat confirms a later read.',
      like: 'etcd 20418',
      from: 'this.#acked.set(from, round);',
      to: 'this.#acked.set(from, this.#lastRound);',
    },
    {
      id: 'confirmation-of-another-term',
      fault: 'Read rounds restart from zero in each term, so responses from the previous term confirm them.',
      from: 'this.#acked.clear();',
      to: 'this.#lastRound = 0;',
    },
  ]),
  ...bugsIn('packages/server/src/consensus/read-index.ts', ownTest, [
    {
      id: 'read-joins-running-round',
      fault: 'A read joins a confirmation round that started before the read arrived.',
      from: 'if (this.#arriving.length === 0 || this.#rounds.length >= roundsMax) return;',
      to: `this.#rounds[0]?.reads.push(...this.#arriving.splice(0));
    if (this.#arriving.length === 0) return;`,
    },
    {
      id: 'read-before-apply',
      fault: 'A read executes before its read index has been applied.',
      from: 'if (index <= this.#options.state.appliedIndex) {',
      to: 'if (index >= 0) {',
    },
    {
      id: 'reads-lost-with-leader',
      fault: 'Reads that are in flight during a leader change never get a response.',
      from: 'for (const round of this.#rounds) this.#arriving.push(...round.reads);',
      to: '',
    },
    {
      id: 'read-number-repeats',
      fault: 'Read ids are reused after a restart, while responses to the earlier reads may still be in flight.',
      from: '(Math.floor(options.clock.wallMs()) * 4096) % Number.MAX_SAFE_INTEGER;',
      to: '0;',
    },
  ]),
  ...bugsIn('packages/raft/src/raw-node.ts', quorumTest, [
    {
      id: 'sole-voter-reads-before-first-commit',
      fault: 'A restarted sole voter reads locally before it has committed the entries in its log.',
      from: 'core.tracker.isSingleton && core.committedInTerm;',
      to: 'core.tracker.isSingleton;',
    },
    {
      id: 'former-sole-voter-reads-locally',
      fault: 'A leader keeps reading locally after other voters were added.',
      from: 'Role.leader && core.tracker.isSingleton && ',
      to: 'Role.leader && ',
    },
  ]),
  {
    id: 'local-store-reads-unconfirmed',
    violates: 'safety',
    fault: "An application reads its member's store although the member may lack committed entries.",
    file: localStore,
    from: "isValuesOnly))) return 'unconfirmed';",
    to: 'isValuesOnly))) void 0;',
  },
  {
    id: 'local-list-misses-pending-put',
    violates: 'safety',
    needsLocalReads: true,
    fault: 'A local list does not wait for an unapplied put in its range.',
    file: 'packages/server/src/consensus/pending-writes.ts',
    test: 'packages/server/src/consensus/pending-writes.test.ts',
    from: 'from <= key && isBelow(key, to)',
    to: 'from < key && isBelow(key, to)',
  },
  ...bugsIn(localStore, 'packages/quorate/src/local-store.test.ts', [
    {
      id: 'local-store-leaves-namespace',
      fault: 'A local list without an upper bound continues beyond its namespace.',
      from: "end === '\\0' ? prefixEnd(prefix)",
      to: "end === '\\0' ? end",
    },
    {
      id: 'local-store-hides-corruption',
      fault: 'A local read of a corrupt row is repeated as a request, without reporting the corruption.',
      from: 'runtime.onFatal(error);',
      to: '',
    },
  ]),
  ...bugsIn('packages/server/src/services/kv-server.ts', 'packages/sim/src/lagging-member.test.ts', [
    {
      id: 'every-read-serializable',
      fault: 'Any member serves a linearizable read from its local state.',
      from: 'if (request.serializable) this.#range(',
      to: 'if (request.key.length > 0) this.#range(',
    },
  ]),
];
