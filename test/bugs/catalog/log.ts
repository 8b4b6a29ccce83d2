/** Bugs in the write-ahead log: lost acknowledged writes and undetected corruption. */
import { type Bug, bugsIn } from '../bug.ts';

const ownTest = 'packages/wal/src/wal.test.ts';
const corruptionTest = 'packages/wal/src/corruption.test.ts';
const powerFailure = 'packages/wal/src/power-failure.test.ts';
const noSpaceRecovery = 'packages/wal/src/no-space-recovery.test.ts';
const groupCommit = 'packages/server/src/consensus/group-commit.test.ts';

export const log: readonly Bug[] = [
  ...bugsIn('packages/wal/src/wal.ts', ownTest, [
    {
      id: 'acknowledged-before-sync',
      fault: 'Entries are reported as durable as soon as the write starts.',
      like: 'etcd 14370',
      from: 'await this.#write(group);',
      to: 'group.waiter?.resolve(); await this.#write(group);',
    },
    {
      id: 'sync-after-failed-sync',
      fault: 'A sync after a failed sync succeeds without the data that the failure lost.',
      from: 'if (this.#failure !== undefined) return Promise.reject(this.#failure);',
      to: '',
    },
    {
      id: 'no-idle-mark',
      fault: 'Nothing marks the last group as durable, so corruption in it is mistaken for a torn tail.',
      from: 'this.#needsIdleMark = group.holdsData;',
      to: 'this.#needsIdleMark = false;',
    },
  ]),
  ...bugsIn('packages/wal/src/segment-files.ts', powerFailure, [
    {
      id: 'write-without-sync',
      fault: 'Groups are written but never synced.',
      like: 'etcd 14143',
      from: 'await active.file.writeAndSync(position, chunks)',
      to: 'await active.file.write(position, Buffer.concat(chunks))',
    },
    {
      id: 'cut-without-directory-sync',
      fault: 'The directory is not synced after a new segment is renamed, so a power failure loses the segment.',
      from: "await onDisk('sync', directory, () => this.#disk.syncDirectory(directory));",
      to: '',
    },
    {
      id: 'cut-without-seal',
      fault: 'A closed segment is not sealed, so the loss of later segments goes undetected.',
      from: 'if (before === undefined || seal === undefined) return;',
      to: 'if (before !== undefined) this.#closed.push(before.name); if (seal !== null) return;',
      test: ownTest,
    },
    {
      id: 'released-too-far',
      fault: 'A segment is removed although it holds the first entry after the snapshot.',
      from: 'name.firstIndex <= index + 1',
      to: 'name.firstIndex <= index + 2',
      test: ownTest,
    },
  ]),
  ...bugsIn('packages/wal/src/segment-files.ts', noSpaceRecovery, [
    {
      id: 'retry-only-syncs',
      fault: 'The retry after a full disk repeats only the sync, although the failure has discarded the dirty pages.',
      violates: 'safety',
      from: "onDisk('sync', path, () => active.file.writeAndSync(position, chunks));",
      to: "onDisk('sync', path, () => active.file.sync());",
    },
  ]),
  ...bugsIn('packages/wal/src/wal.ts', noSpaceRecovery, [
    {
      id: 'acknowledged-while-disk-full',
      fault: 'A group is reported as durable while its write still waits for space.',
      violates: 'safety',
      from: 'return this.#retry.after(error, () => {',
      to: 'this.#inFlight?.waiter?.resolve(); return this.#retry.after(error, () => {',
    },
  ]),
  ...bugsIn('packages/wal/src/repair.ts', powerFailure, [
    {
      id: 'repair-without-directory-sync',
      fault: 'Recovery renames the repaired segment without syncing the directory.',
      from: "await onDisk('sync', directory, () => disk.syncDirectory(directory));",
      to: '',
    },
    {
      id: 'repair-without-sync',
      fault: 'Recovery replaces the newest segment with a file that has not been synced.',
      from: "await onDisk('sync', temporary, () => file.sync());",
      to: '',
    },
  ]),
  ...bugsIn('packages/wal/src/log-reader.ts', corruptionTest, [
    {
      id: 'torn-tail-treated-as-corruption',
      violates: 'liveness',
      fault: 'A member fails to start after a power failure tore its last write.',
      like: 'etcd 6378',
      from: 'if (soundAgainAt === undefined) return;',
      to: '',
    },
    {
      id: 'corruption-treated-as-torn-tail',
      violates: 'safety',
      like: 'nats-server 7549',
      fault: 'Corruption in the middle of the newest segment truncates the acknowledged entries after it.',
      from: 'if (soundAgainAt === undefined) return;',
      to: 'if (soundAgainAt !== -1) return;',
    },
    {
      id: 'unknown-successor',
      fault: 'Segments that are not contiguous are read as one log.',
      from: 'if (next.firstLsn === end.lsn && next.chain === end.chain && next.firstGroup === end.group + 1) return;',
      to: 'if (end.stop === undefined) return;',
    },
  ]),
  ...bugsIn('packages/wal/src/segment-reader.ts', corruptionTest, [
    {
      id: 'zeros-end-the-log',
      fault: 'A zero length is treated as the end of the log even if data follows it.',
      from: 'stop: used > offset ? stop : undefined };',
      to: 'stop: used > offset && this.#bytes.readUInt32LE(stop.offset) !== 0 ? stop : undefined };',
    },
    {
      id: 'payload-not-verified',
      fault: 'An entry with flipped bits is applied on one member.',
      from: 'if (chain !== header.chain) {',
      to: 'if (chain < 0) {',
    },
    {
      id: 'misdirected-write-accepted',
      fault: 'A misdirected write is accepted as a valid record.',
      from: 'if (header.lsn !== lsn)',
      to: 'if (header.lsn < 0)',
    },
  ]),
  ...bugsIn('packages/wal/src/crc.ts', 'packages/wal/src/crc.test.ts', [
    {
      id: 'checksums-not-chained',
      fault: 'Checksums are not chained, so missing or reordered records go undetected.',
      from: 'return crc32(bytes, seed);',
      to: 'return crc32(bytes, Math.min(seed, 0));',
    },
  ]),
  ...bugsIn('packages/wal/src/replay.ts', ownTest, [
    {
      id: 'log-behind-its-commit-index',
      fault: 'A log that lost committed entries is opened without an error.',
      from: 'if (last < commit) throw',
      to: 'if (last < 0) throw',
      test: corruptionTest,
    },
    {
      id: 'log-behind-the-store',
      fault: 'A log that ends before the applied index is accepted, and indexes are reused.',
      from: 'if (last < committed) {',
      to: 'if (last < 0) {',
      test: corruptionTest,
    },
    {
      id: 'overwritten-entries-return',
      fault: 'Entries that a later leader overwrote reappear after a restart.',
      from: 'if (index < next) this.#locations.length = index - this.#base - 1;',
      to: 'if (index < next) { this.#locations[index - this.#base - 1] = number * locationsPerSegment + offset; return; }',
    },
  ]),
  ...bugsIn('packages/wal/src/stage.ts', ownTest, [
    {
      id: 'vote-lost-with-its-segment',
      fault: 'A new segment omits the term and vote, which are lost when the old segment is released.',
      from: 'if (this.#hardState !== undefined) head.push([RecordType.state, HardState.encode(this.#hardState)]);',
      to: '',
    },
  ]),
  ...bugsIn('packages/server/src/start/bootstrap.ts', 'packages/sim/src/disk-failure.test.ts', [
    {
      id: 'background-sync-failure-ignored',
      fault: 'A member whose idle mark fails to sync keeps running, and never campaigns again.',
      from: '(error) => walFailure.resolve(error)',
      to: '() => {}',
    },
  ]),
  ...bugsIn('packages/server/src/consensus/group-commit.ts', groupCommit, [
    {
      id: 'response-before-sync',
      violates: 'safety',
      like: 'nats-server 7564',
      fault: 'A member responds to the leader before the entries are durable on its own disk.',
      from: 'await wal.sync();',
      to: 'void wal.sync();',
    },
    {
      id: 'vote-without-sync',
      fault: 'A vote is granted before it is durable, so after a crash the member votes again in the same term.',
      from: ' || hardState.vote !== this.#promised.vote);',
      to: ');',
    },
  ]),
  {
    id: 'sync-waits-for-earlier-group',
    violates: 'safety',
    like: 'etcd 14370',
    fault: 'Entries appended during another WAL write are acknowledged when that write ends, and a crash loses them.',
    file: 'packages/wal/src/wal.ts',
    from: 'const group = this.#stage.newest ?? this.#inFlight;',
    to: 'const group = this.#inFlight ?? this.#stage.newest;',
  },
];
