/**
 * Faults of the write-ahead log: what is acknowledged and lost, and damage that is taken for none.
 */
import { faultsIn, type Mutant } from './mutant.ts';

const ownTest = 'packages/wal/src/wal.test.ts';
const damage = 'packages/wal/src/corruption.test.ts';
const powerFailure = 'packages/wal/src/power-failure.test.ts';
const groupCommit = 'packages/server/src/consensus/group-commit.test.ts';

export const log: readonly Mutant[] = [
  ...faultsIn('packages/wal/src/wal.ts', ownTest, [
    {
      id: 'acknowledged-before-sync',
      fault: 'Callers hear that their entries are durable when the write begins.',
      like: 'etcd 14370',
      from: 'await this.#commit(group);',
      to: 'group.waiter?.resolve(); await this.#commit(group);',
    },
    {
      id: 'sync-after-failed-sync',
      fault: 'After a failed sync the next one is tried, and succeeds without the data that the first one lost.',
      from: 'if (this.#failure !== undefined) return Promise.reject(this.#failure);',
      to: '',
    },
    {
      id: 'no-idle-mark',
      fault: 'Nothing proves the last group durable, so that damage to it passes for a torn tail.',
      from: 'this.#needsIdleMark = group.holdsData;',
      to: 'this.#needsIdleMark = false;',
    },
  ]),
  ...faultsIn('packages/wal/src/segment-files.ts', powerFailure, [
    {
      id: 'write-without-sync',
      fault: 'Groups are written, and never synced.',
      like: 'etcd 14143',
      from: 'active.file.writeAndSync(position, chunks)',
      to: 'active.file.write(position, Buffer.concat(chunks))',
    },
    {
      id: 'cut-without-directory-sync',
      fault: 'A new segment is renamed and its directory not synced: a power failure takes it with all it holds.',
      from: "await onDisk('sync', directory, () => this.#disk.syncDirectory(directory));",
      to: '',
    },
    {
      id: 'cut-without-seal',
      fault: 'A closed segment gets no seal, so that nobody misses the segments behind it.',
      from: 'if (before === undefined || seal === undefined) return;',
      to: 'if (before !== undefined) this.#closed.push(before.name); if (seal !== null) return;',
      test: ownTest,
    },
    {
      id: 'released-too-far',
      fault: 'A segment is removed although it holds the first entry behind the snapshot.',
      from: 'name.firstIndex <= index + 1',
      to: 'name.firstIndex <= index + 2',
      test: ownTest,
    },
  ]),
  ...faultsIn('packages/wal/src/repair.ts', powerFailure, [
    {
      id: 'repair-without-directory-sync',
      fault: 'A start renames the repaired segment and does not sync the directory.',
      from: "await onDisk('sync', directory, () => disk.syncDirectory(directory));",
      to: '',
    },
    {
      id: 'repair-without-sync',
      fault: 'A start puts a file in the place of the newest segment that is not on the disk yet.',
      from: "await onDisk('sync', temporary, () => file.sync());",
      to: '',
    },
  ]),
  ...faultsIn('packages/wal/src/log-reader.ts', damage, [
    {
      id: 'torn-tail-taken-for-damage',
      fault: 'A member whose last write was torn by a power failure does not start any more.',
      like: 'etcd 6378',
      from: 'if (soundAgainAt === undefined) return;',
      to: '',
    },
    {
      id: 'damage-taken-for-torn-tail',
      fault: 'Damage in the midst of the newest segment cuts off acknowledged entries behind it.',
      from: 'if (soundAgainAt === undefined) return;',
      to: 'if (soundAgainAt !== -1) return;',
    },
    {
      id: 'unknown-successor',
      fault: 'A log whose segments do not continue each other is read as one.',
      from: 'if (next.firstLsn === end.lsn && next.chain === end.chain && next.firstGroup === end.group + 1) return;',
      to: 'if (end.stop === undefined) return;',
    },
  ]),
  ...faultsIn('packages/wal/src/segment-reader.ts', damage, [
    {
      id: 'zeros-end-the-log',
      fault: 'A zero length counts as the end of the log, whatever was written behind it.',
      from: 'stop: used > offset ? stop : undefined };',
      to: 'stop: used > offset && this.#bytes.readUInt32LE(stop.offset) !== 0 ? stop : undefined };',
    },
    {
      id: 'payload-not-verified',
      fault: 'Flipped bits in an entry are applied, on one member.',
      from: 'if (chain !== header.chain) {',
      to: 'if (chain < 0) {',
    },
    {
      id: 'record-of-another-place',
      fault: 'A write that the disk put in a wrong place is read as if it belonged there.',
      from: 'if (header.lsn !== lsn)',
      to: 'if (header.lsn < 0)',
    },
  ]),
  ...faultsIn('packages/wal/src/crc.ts', 'packages/wal/src/crc.test.ts', [
    {
      id: 'checksums-not-chained',
      fault: 'Each checksum stands alone, so that records can be left out or swapped unnoticed.',
      from: 'return crc32(bytes, seed);',
      to: 'return crc32(bytes, Math.min(seed, 0));',
    },
  ]),
  ...faultsIn('packages/wal/src/replay.ts', ownTest, [
    {
      id: 'log-behind-its-commit-index',
      fault: 'A log that lost committed entries is continued as if it had never had them.',
      from: 'if (last < commit) throw',
      to: 'if (last < 0) throw',
      test: damage,
    },
    {
      id: 'log-behind-the-store',
      fault: 'A log that ends before what the store has applied is continued, and indices are used twice.',
      from: 'if (last < committed) {',
      to: 'if (last < 0) {',
      test: damage,
    },
    {
      id: 'overwritten-entries-return',
      fault: 'After a restart the log has entries again that a later leader had replaced.',
      from: 'if (index < next) this.#locations.length = index - this.#base - 1;',
      to: 'if (index < next) { this.#locations[index - this.#base - 1] = number * locationsPerSegment + offset; return; }',
    },
  ]),
  ...faultsIn('packages/wal/src/stage.ts', ownTest, [
    {
      id: 'vote-lost-with-its-segment',
      fault: 'A new segment does not repeat term and vote: they are gone when the old one is released.',
      from: 'if (this.#hardState !== undefined) head.push([RecordType.state, HardState.encode(this.#hardState)]);',
      to: '',
      test: powerFailure,
    },
  ]),
  ...faultsIn('packages/server/src/consensus/group-commit.ts', groupCommit, [
    {
      id: 'answers-before-sync',
      fault: 'A member answers the leader before its own disk has the entries.',
      from: 'await wal.sync();',
      to: 'void wal.sync();',
    },
    {
      id: 'vote-without-sync',
      fault: 'A vote is given without waiting for the disk: after a crash the member votes again in the same term.',
      from: ' || hardState.vote !== this.#promised.vote);',
      to: ');',
    },
  ]),
];
