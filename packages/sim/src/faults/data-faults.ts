/**
 * Faults that corrupt, lose or swap data directories, and the operator's repair of each. They
 * affect one member at a time in a cluster of at least three, so no acknowledged write may be lost.
 */
import { buckets } from '@quorate/backend';
import type { MemoryDisk, Random } from '@quorate/base';
import { storeName, walDirectory } from '@quorate/server';
import { chance, pick } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { Volume } from '../cluster/volume.ts';
import type { FaultContext, FaultType } from './injector.ts';

export interface LogCorruption {
  /** Describes the corrupt byte. */
  readonly where: string;
  repair(): void;
}

export const dataFaults: readonly FaultType[] = [
  { name: 'corrupt-log', weight: 3, inject: ifTolerable(corruptLog) },
  { name: 'corrupt-store', weight: 3, inject: ifTolerable(corruptStore) },
  { name: 'lost-directory', weight: 2, inject: ifTolerable(loseDirectory) },
  { name: 'swapped-directories', weight: 1, inject: ifTolerable(swapDirectories) },
];

/** The layout of a WAL segment, from docs/internals/formats.md. */
const wal = { segmentHeaderBytes: 96, recordHeaderBytes: 32, typeAt: 4, groupAt: 16 };

function ifTolerable(inject: FaultType['inject']): FaultType['inject'] {
  return (context) => {
    const { members } = context.cluster;
    const isTolerable = members.length >= 3 && members.every(({ volume }) => volume.defect === undefined);
    return isTolerable && context.victim.serving !== undefined ? inject(context) : undefined;
  };
}

function corruptLog({ cluster, victim, random, injector, forMs }: FaultContext): string {
  const { where, repair } = crashWithCorruptLog(cluster, victim, random);
  injector.hold({ members: [victim], end: repair }, forMs);
  return `${victim.name} crashes, and ${where} is corrupt for ${forMs} ms`;
}

/**
 * Crashes `victim` and flips a bit of its log. Until the repair, the member must not start, and
 * must report the file and leave it unchanged.
 */
export function crashWithCorruptLog(cluster: SimCluster, victim: SimMember, random: Random): LogCorruption {
  const { volume } = victim;
  const segments = [...volume.disk.contents()].filter(
    ([path]) => path.startsWith(`${walDirectory}/`) && path.endsWith('.wal'),
  );
  const [path, bytes] = pick(random, segments);
  // Corruption of the last group cannot be told from a torn write.
  const offset = random.below(lastGroupOffset(bytes));
  const mask = 1 << random.below(8);
  const flip = (): void => {
    bytes[offset]! ^= mask;
    cluster.spawn(writeByte(volume.disk, path, offset, bytes[offset]!));
  };
  victim.crash('process');
  flip();
  // A power failure must not roll back the file, or the operator would repair the wrong one.
  cluster.spawn(volume.disk.syncDirectory(walDirectory));
  volume.defect = 'unusable';
  volume.corruptFile = path;
  const repair = (): void => {
    victim.crash('process');
    if (volume.disk.contents().get(path)?.equals(bytes) !== true)
      cluster.scheduler.report(`${victim.name} modified the corrupt file ${path}`);
    flip();
    volume.defect = undefined;
    volume.corruptFile = undefined;
  };
  return { where: `byte ${offset} of ${path}`, repair };
}

/** Flips a bit of a stored value, or deletes the store. The operator rebuilds it from a peer. */
function corruptStore({ cluster, victim, random, injector, forMs }: FaultContext): string {
  const { volume } = victim;
  const isLost = chance(random, 25);
  victim.crash('process');
  volume.defect = 'corruptStore';
  cluster.spawn(isLost ? volume.backends.remove(storeName) : corruptRow(volume, random));
  const end = (): void => {
    if (volume.defect !== 'corruptStore') return;
    victim.crash('process');
    volume.defect = 'rebuilding';
  };
  injector.hold({ members: [victim], end }, forMs);
  return `${victim.name} crashes and its store is ${isLost ? 'deleted' : 'corrupted'}; it is rebuilt within ${forMs} ms`;
}

/** Starts a member on an empty directory, as if its volume were not mounted. */
function loseDirectory({ cluster, victim, injector, forMs }: FaultContext): string | undefined {
  if (!haveAllJoined(cluster)) return undefined;
  const { volume } = victim;
  victim.crash('process');
  victim.volume = new Volume();
  victim.volume.defect = 'empty';
  const end = (): void => {
    victim.crash('process');
    victim.volume = volume;
  };
  injector.hold({ members: [victim], end }, forMs);
  return `${victim.name} restarts on an empty directory for ${forMs} ms`;
}

function swapDirectories({ cluster, victim, random, injector, forMs }: FaultContext): string | undefined {
  if (!haveAllJoined(cluster)) return undefined;
  const other = pick(
    random,
    cluster.members.filter((member) => member !== victim),
  );
  const swap = (defect: Volume['defect']): void => {
    for (const member of [victim, other]) {
      member.crash('process');
      member.volume.defect = defect;
    }
    [victim.volume, other.volume] = [other.volume, victim.volume];
  };
  swap('unusable');
  injector.hold({ members: [], end: () => swap(undefined) }, forMs);
  return `${victim.name} and ${other.name} restart on each other's directories for ${forMs} ms`;
}

/** Whether every member has durably stored the incarnations of all, which detection relies on. */
function haveAllJoined({ members }: SimCluster): boolean {
  return members.every(({ serving, volume }) => {
    if (serving === undefined) return false;
    const { state, appliedIndex } = serving;
    if (members.every(({ id }) => state.members.incarnationOf(id ?? 0n) !== 0n)) volume.joinedIndex ??= appliedIndex;
    return state.commits.durableMark >= (volume.joinedIndex ?? Number.POSITIVE_INFINITY);
  });
}

function lastGroupOffset(segment: Buffer): number {
  let start = wal.segmentHeaderBytes;
  for (let at = start; at + wal.recordHeaderBytes <= segment.length && segment[at + wal.typeAt] !== 0; ) {
    if (segment.readUInt32LE(at + wal.groupAt) !== segment.readUInt32LE(start + wal.groupAt)) start = at;
    at += wal.recordHeaderBytes + 8 * Math.ceil(segment.readUInt32LE(at) / 8);
  }
  return start;
}

async function writeByte(disk: MemoryDisk, path: string, offset: number, byte: number): Promise<void> {
  const file = await disk.open(path, { write: true });
  await file.writeAndSync(offset, [Buffer.of(byte)]);
}

/** Flips a bit of a stored value. No member may be running. */
export async function corruptRow({ backends }: Volume, random: Random): Promise<void> {
  const backend = await backends.open(storeName);
  const rows = backend.range(buckets.key, { from: '' });
  if (rows.length > 0) {
    const { key, value } = pick(random, rows);
    const corrupt = Buffer.from(value);
    corrupt[random.below(corrupt.length)]! ^= 1 << random.below(8);
    backend.put(buckets.key, key, corrupt);
    await backend.commit().durable;
  }
  await backend.close();
}
