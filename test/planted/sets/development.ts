/**
 * Planted bugs that were known while the simulator was developed. The list was fixed before its
 * first score, and misses led to general improvements of the simulator.
 */
import { fromMutant, type PlantedBug } from '../planted-bug.ts';

const serverLiveness: readonly PlantedBug[] = [
  fromMutant('no-quorum-check', 'liveness', 'openraft 2080'),
  fromMutant('learner-rejects-vote', 'liveness', 'etcd 10998'),
  fromMutant('in-flight-leak', 'liveness', 'etcd-io/raft commit 4967cff'),
  fromMutant('stale-lease-deadlines', 'liveness', 'etcd 10686'),
  {
    id: 'vote-blocks-pre-vote',
    kind: 'liveness',
    origin: 'etcd 8525',
    fault: 'Members that voted for the failed leader reject all other pre-votes, so no successor is elected.',
    file: 'packages/raft/src/election.ts',
    from: ' || (preVote && message.term > raft.term);',
    to: ';',
  },
  {
    id: 'higher-term-member-stuck',
    kind: 'liveness',
    origin: 'etcd 8525',
    fault: 'A member whose election failed ignores the leader of the lower term, and never serves requests again.',
    file: 'packages/raft/src/raft.ts',
    from: 'if (checkQuorum || preVote || !this.promotable) this.send(',
    to: 'if (!this.promotable) this.send(',
  },
  {
    id: 'transfer-never-aborted',
    kind: 'liveness',
    origin: 'hashicorp/raft 493',
    fault: 'After a leadership transfer fails, the leader accepts no more writes.',
    file: 'packages/raft/src/raft.ts',
    from: '++this.transferElapsed < this.config.electionTicks',
    to: 'this.transferElapsed < this.config.electionTicks',
  },
  {
    id: 'failed-snapshot-not-reported',
    kind: 'liveness',
    origin: 'etcd-io/raft 110',
    fault: 'After a snapshot transfer fails, the follower never catches up under that leader.',
    file: 'packages/server/src/consensus/snapshot-sender.ts',
    from: 'rawNode.reportSnapshot(to, false)',
    to: 'undefined',
  },
  {
    id: 'checkpoint-not-stored',
    kind: 'liveness',
    origin: 'etcd 13508',
    fault: 'A restart resets a long lease to its full TTL, so its keys outlive it.',
    file: 'packages/lease/src/lessor.ts',
    from: 'LeaseRecord.create({ id, ttl, remainingTTL: remainingTtl })',
    to: 'LeaseRecord.create({ id, ttl })',
  },
];

const serverSafety: readonly PlantedBug[] = [
  fromMutant('response-before-sync', 'safety', 'nats-server 7564'),
  fromMutant('corruption-treated-as-torn-tail', 'safety', 'nats-server 7549'),
  fromMutant('old-confirmation', 'safety', 'etcd 20418'),
  fromMutant('index-in-second-commit', 'safety', 'etcd 13766'),
  fromMutant('renewal-keeps-checkpoint', 'safety', 'the lease checkpoints that fixed etcd 9888'),
  fromMutant('progress-ahead-of-events', 'safety', 'etcd 15220'),
  fromMutant('tombstone-at-compact-revision-removed', 'safety', 'etcd 18089'),
  fromMutant('compacted-range-found-out-late', 'safety', 'etcd 18667'),
  fromMutant('nested-transaction-unchecked', 'safety', 'etcd, CVE-2026-33343'),
  {
    id: 'saved-index-older-than-compaction',
    kind: 'safety',
    origin: 'the stale saved index that 0.10.0 fixed',
    fault: 'After a restart, the index has keys whose deletion was compacted, and reads of them fail.',
    file: 'packages/server/src/state/index-file.ts',
    from: 'readCompactionMarks(backend).scheduled <= index.revision &&',
    to: '',
  },
];

const clientSide: readonly PlantedBug[] = [
  fromMutant('unsafe-write-retry', 'safety', 'etcd 14890'),
  fromMutant('reconnect-loses-events', 'safety', 'the watch resumption of this client'),
  fromMutant('ttl-measured-from-response', 'safety', 'the sessions of this client'),
  fromMutant('lock-after-its-lease', 'safety', 'etcd 11456'),
  {
    id: 'lock-waiter-misses-release',
    kind: 'liveness',
    origin: 'the race that commit 32122e43 tests',
    fault: 'A waiter never acquires a lock that was released between its read and the start of its watch.',
    file: 'packages/client/src/locks/lock-predecessors.ts',
    from: 'return foundAt;',
    to: 'return (await space.kv.get(key, {}, call)).header;',
  },
  {
    id: 'resigning-leader-still-leads',
    kind: 'safety',
    origin: 'the two active standby instances that 0.9.0 fixed',
    fault: 'Until the response to `resign` arrives, `isLeader` is true for both the old and the new leader.',
    file: 'packages/client/src/locks/election.ts',
    from: 'this.#isLeaving = true;',
    to: '',
  },
  {
    id: 'followed-map-stuck-after-compaction',
    kind: 'liveness',
    origin: 'commit f70e7446',
    fault: 'A followed map whose watch was compacted never reloads, and stays stale.',
    file: 'packages/client/src/space/range-follower.ts',
    from: `this.#revision = undefined;
          continue;`,
    to: 'continue;',
  },
  {
    id: 'job-added-twice',
    kind: 'safety',
    origin: 'the duplicate jobs that 0.10.0 fixed',
    fault: 'An `add` whose response was lost creates the job again after a worker has completed it.',
    file: 'packages/recipes/src/queue/producer.ts',
    from: 'if (await call.unresolved.fence.wasWritten(place)) return true;',
    to: '',
  },
  {
    id: 'crashed-worker-keeps-jobs',
    kind: 'liveness',
    origin: 'the crash recovery of this queue',
    fault: 'The running workers never requeue the jobs of a worker that crashed.',
    file: 'packages/recipes/src/queue/recovery.ts',
    from: 'this.#hasDepartures = true;',
    to: '',
  },
  {
    id: 'scheduled-run-enqueued-twice',
    kind: 'safety',
    origin: 'the duplicate jobs that 0.10.0 fixed',
    fault: 'Two processes that read the schedule concurrently both start the run that is due.',
    file: 'packages/recipes/src/scheduler/run-dispatcher.ts',
    from: "compare: [compare.modRevision(key, '=', revision), ...isFinished],",
    to: 'compare: isFinished,',
  },
  {
    id: 'recorder-mixes-histories',
    kind: 'safety',
    origin: 'the recorder bug that 0.10.0 fixed',
    fault: 'After a reconnect, the recorder appends the changes of a restored cluster to the old series.',
    file: 'packages/backup/src/continuous/continuity.ts',
    from: "return (await matchesCluster(options, at)) ? undefined : 'replaced';",
    to: 'return undefined;',
  },
];

export const bugs: readonly PlantedBug[] = [...serverLiveness, ...serverSafety, ...clientSide];
