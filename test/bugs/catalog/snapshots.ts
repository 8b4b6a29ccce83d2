/** Bugs in snapshots and log compaction. */
import { type Bug, bugsIn } from '../bug.ts';

const codecTest = 'packages/server/src/snapshots/snapshot-codec.test.ts';
const receiveTest = 'packages/server/src/snapshots/receive-snapshot.test.ts';
const compactorTest = 'packages/server/src/consensus/log-compactor.test.ts';
const laggingTest = 'packages/sim/src/lagging-member.test.ts';

export const snapshots: readonly Bug[] = [
  ...bugsIn('packages/server/src/snapshots/snapshot-codec.ts', codecTest, [
    {
      id: 'snapshot-not-verified',
      fault: 'A member installs a snapshot that was corrupted in transit.',
      from: 'if (frameChecksum(frame, length, this.#checksum) !== frame.readUInt32LE(5))',
      to: 'if (length < 0)',
    },
    {
      id: 'part-of-a-snapshot-missing',
      fault: 'A snapshot with missing frames in the middle is accepted.',
      from: "if (!isComplete) this.#throwCorrupt('frames are missing');",
      to: '',
    },
    {
      id: 'end-of-a-snapshot-missing',
      fault: 'A truncated snapshot is accepted after its sender crashes.',
      from: "if (this.#at !== 'done') this.#throwCorrupt('snapshot is truncated');",
      to: '',
    },
  ]),
  ...bugsIn('packages/server/src/snapshots/snapshotter.ts', receiveTest, [
    {
      id: 'complete-before-its-rows',
      fault: 'A snapshot is marked complete before its data arrives, so a crash installs a partial snapshot.',
      from: 'const decoder = new SnapshotDecoder(sink, checksum);',
      to: `const decoder = new SnapshotDecoder(sink, checksum);
      next.put(buckets.meta, completeKey, Buffer.from(String(metadata.index), 'latin1'));`,
    },
    {
      id: 'snapshot-of-a-deposed-leader',
      fault: 'A snapshot from the leader of an earlier term preempts one from the current leader.',
      from: 'if (incoming.term > term) throw',
      to: 'if (incoming.term < 0) throw',
    },
    {
      id: 'snapshot-of-another-cluster',
      fault: 'A member installs a snapshot from another cluster that reuses a peer address.',
      from: 'if (header.clusterId !== clusterId) throw',
      to: 'if (header.clusterId < 0n) throw',
    },
  ]),
  ...bugsIn('packages/server/src/consensus/consensus.ts', laggingTest, [
    {
      id: 'snapshot-installed-before-wal-sync',
      fault: 'After a crash, the store is ahead of a log that has no record of the snapshot.',
      from: `wal.append(hardState, [], { index, term, confState: ConfState.encode(confState) });
    await wal.sync();`,
      to: 'wal.append(hardState, [], { index, term, confState: ConfState.encode(confState) });',
    },
    {
      id: 'request-in-snapshot-reproposed',
      fault: 'A request already included in a snapshot is proposed again and executes twice.',
      from: 'this.proposals.markOutcomesUnknown();',
      to: '',
    },
  ]),
  ...bugsIn('packages/server/src/consensus/log-compactor.ts', compactorTest, [
    {
      id: 'log-dropped-before-commit',
      fault: 'Log entries are compacted before their changes are durable in the store.',
      from: 'const index = lastToDrop(durable);',
      to: 'const index = lastToDrop(storage.lastIndex());',
    },
    {
      id: 'log-dropped-under-a-snapshot',
      fault: 'The entries after a snapshot are compacted during its transfer, so the member needs snapshots forever.',
      from: 'Math.min(snapshotIndex(storage.snapshot()), retention.lastUnneeded)',
      to: 'snapshotIndex(storage.snapshot())',
    },
  ]),
  {
    id: 'failed-snapshot-not-reported',
    violates: 'liveness',
    like: 'etcd-io/raft 110',
    fault: 'After a snapshot transfer fails, the follower never catches up under that leader.',
    file: 'packages/server/src/consensus/snapshot-sender.ts',
    from: 'rawNode.reportSnapshot(to, false)',
    to: 'undefined',
  },
  {
    id: 'rejected-snapshot-blocks-later-ones',
    violates: 'liveness',
    like: 'hashicorp/raft 697',
    fault: 'After Raft rejects an outdated snapshot, the member rejects every later one until it restarts.',
    file: 'packages/server/src/snapshots/snapshotter.ts',
    from: "if (!isAccepted) this.#phase = { at: 'idle' };",
    to: "if (this.#phase.at === 'receiving') this.#phase = { at: 'idle' };",
  },
];
