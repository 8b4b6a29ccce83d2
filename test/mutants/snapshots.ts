/** Faults of snapshots, and of dropping the log because of them. */
import { faultsIn, type Mutant } from './mutant.ts';

const codecTest = 'packages/server/src/snapshots/snapshot-codec.test.ts';
const receiveTest = 'packages/server/src/snapshots/receive-snapshot.test.ts';
const compactorTest = 'packages/server/src/consensus/log-compactor.test.ts';
const laggingTest = 'test/sim/lagging.test.ts';

export const snapshots: readonly Mutant[] = [
  ...faultsIn('packages/server/src/snapshots/snapshot-codec.ts', codecTest, [
    {
      id: 'snapshot-not-verified',
      fault: 'A snapshot that was damaged on its way becomes the state of a member.',
      from: 'if (frameChecksum(frame, length, this.#checksum) !== frame.readUInt32LE(5))',
      to: 'if (length < 0)',
    },
    {
      id: 'part-of-a-snapshot-missing',
      fault: 'A snapshot is taken of which a part in the middle is missing.',
      from: "if (!isComplete) this.#throwCorrupt('frames are missing');",
      to: '',
    },
    {
      id: 'end-of-a-snapshot-missing',
      fault: 'A snapshot is taken whose sender died in the midst of it.',
      from: "if (this.#at !== 'done') this.#throwCorrupt('snapshot is truncated');",
      to: '',
    },
  ]),
  ...faultsIn('packages/server/src/snapshots/snapshotter.ts', receiveTest, [
    {
      id: 'complete-before-its-rows',
      fault: 'A snapshot counts as complete from its beginning, and half of it is installed after a crash.',
      from: 'const decoder = new SnapshotDecoder(sink, checksum);',
      to: `const decoder = new SnapshotDecoder(sink, checksum);
      next.put(buckets.meta, completeKey, Buffer.from(String(metadata.index), 'latin1'));`,
    },
    {
      id: 'snapshot-of-a-deposed-leader',
      fault: 'A leader of an older term takes the place of the present one in sending a snapshot.',
      from: 'if (incoming.term > term) throw',
      to: 'if (incoming.term < 0) throw',
    },
    {
      id: 'snapshot-of-another-cluster',
      fault: 'A member takes over the state of another cluster whose member has its address now.',
      from: 'if (header.clusterId !== clusterId) throw',
      to: 'if (header.clusterId < 0n) throw',
    },
  ]),
  ...faultsIn('packages/server/src/consensus/consensus.ts', laggingTest, [
    {
      id: 'installed-before-the-log-knows',
      fault: 'After a crash the store is ahead of a log that knows of no snapshot.',
      from: `wal.append(undefined, [], { index, term, confState: ConfState.encode(confState) });
    await wal.sync();`,
      to: 'wal.append(undefined, [], { index, term, confState: ConfState.encode(confState) });',
    },
    {
      id: 'request-in-a-snapshot-repeated',
      fault: 'A request is proposed again that took effect before a snapshot, and happens twice.',
      from: 'this.proposals.markOutcomesUnknown();',
      to: '',
    },
  ]),
  ...faultsIn('packages/server/src/consensus/log-compactor.ts', compactorTest, [
    {
      id: 'log-dropped-before-commit',
      fault: 'Entries are dropped from the log whose effect the store does not have on its disk yet.',
      from: 'const index = this.#lastToDrop(durable);',
      to: 'const index = this.#lastToDrop(storage.lastIndex());',
    },
    {
      id: 'log-dropped-under-a-snapshot',
      fault: 'The entries behind a snapshot are gone when it arrives, and the member needs another one, for ever.',
      from: 'Math.min(snapshotIndex(storage.snapshot()), retention.lastUnneeded)',
      to: 'snapshotIndex(storage.snapshot())',
    },
  ]),
];
