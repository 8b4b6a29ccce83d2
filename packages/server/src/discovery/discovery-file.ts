/**
 * The discovery file, in which a member without data persists its incarnation and its bootstrap
 * promise, or the cluster that it is a client of. The file is removed once the WAL is durable: if
 * it outlived a lost WAL, the member could resume under the same incarnation without its votes.
 */
import { CorruptionError, type Disk, formatId, parseId } from '@quorate/base';
import { BootstrapPeer, BootstrapProposal } from '@quorate/proto';
import type { KnownMember } from '../peers/peer-transport.ts';
import type { Promised } from './agreement.ts';

export interface DiscoveryRecord {
  readonly incarnation: bigint;
  /** The peer URLs of the replica of a fleet that wrote the file. A copy has other ones. */
  readonly peerUrls?: readonly string[] | undefined;
  readonly promised?: Promised | undefined;
  /** Whether this member replaces a voter. */
  readonly wasVoter?: boolean;
  /** The cluster that this replica of a fleet belongs to. It never bootstraps or joins another. */
  readonly clusterId?: bigint | undefined;
  /** Members that this cluster has had, which tell it from another one with the same ID. */
  readonly knownMembers?: readonly KnownMember[] | undefined;
  /** The replicas met during a fleet's first startup, which may have bootstrapped since. */
  readonly met?: readonly MetReplica[] | undefined;
  /** What remains to be done with the data of the removed member that used this directory. */
  readonly retiredData?: RetiredData | undefined;
}

export type MetReplica = Pick<BootstrapPeer, 'name' | 'peerUrls'>;

export type RetiredData = 'delete' | 'keep';

const fileName = 'forming';
const nextName = 'forming.next';
/** Marker file for a learner that must promote itself. */
const promotionName = 'to-be-promoted';
/** Marker file for a replica of a fleet that started without data and has not opened yet. */
const newReplicaName = 'never-opened';

export async function readDiscoveryFile(disk: Disk): Promise<DiscoveryRecord | undefined> {
  if (!(await disk.exists(fileName))) return undefined;
  const file = await disk.open(fileName, { write: false });
  try {
    return parse((await file.read(0, await file.size())).toString('utf8'));
  } finally {
    await file.close();
  }
}

/** Atomically replaces the discovery file. Resolves once it is durable. */
export async function writeDiscoveryFile(disk: Disk, note: DiscoveryRecord): Promise<void> {
  await writeFile(disk, nextName, format(note));
  await disk.rename(nextName, fileName);
  await disk.syncDirectory('.');
}

/**
 * Durably removes the discovery file, leaving a promotion marker if the member replaces a voter.
 * Must be called before a member with data contacts its peers.
 */
export async function removeDiscoveryFile(disk: Disk): Promise<void> {
  const note = await readDiscoveryFile(disk);
  if (note === undefined) return;
  if (note.wasVoter === true) {
    await writeFile(disk, promotionName, '');
    await disk.syncDirectory('.');
  }
  await disk.remove(fileName);
  await disk.syncDirectory('.');
}

/** Whether this member replaced a voter and must promote itself once it has caught up. */
export function isToBePromoted(disk: Disk): Promise<boolean> {
  return disk.exists(promotionName);
}

export function wasPromoted(disk: Disk): Promise<void> {
  return disk.remove(promotionName);
}

/** Durably records that the replica must wait for a healthy cluster, even after a restart. */
export async function markNewReplica(disk: Disk): Promise<void> {
  if (await isNewReplica(disk)) return;
  await writeFile(disk, newReplicaName, '');
  await disk.syncDirectory('.');
}

export function isNewReplica(disk: Disk): Promise<boolean> {
  return disk.exists(newReplicaName);
}

export async function unmarkNewReplica(disk: Disk): Promise<void> {
  await disk.remove(newReplicaName);
  await disk.syncDirectory('.');
}

async function writeFile(disk: Disk, name: string, text: string): Promise<void> {
  await disk.remove(name);
  const file = await disk.create(name);
  await file.writeAndSync(0, [Buffer.from(text, 'utf8')]);
  await file.close();
}

function format(record: DiscoveryRecord): string {
  const { incarnation, peerUrls, promised, wasVoter = false, clusterId, met, retiredData } = record;
  const initialMembers = promised?.founding.founders.map((initialMember) => ({
    ...initialMember,
    incarnation: formatId(initialMember.incarnation),
  }));
  const promise = promised && {
    ...promised.founding,
    founders: initialMembers,
    givenUp: promised.givenUp.map(formatId),
  };
  const fleet = { clusterId: clusterId === undefined ? undefined : formatId(clusterId), peerUrls, met, retiredData };
  const knownMembers = record.knownMembers?.map((one) => ({
    id: formatId(one.id),
    incarnation: formatId(one.incarnation),
  }));
  return `${JSON.stringify({ incarnation: formatId(incarnation), promise, wasVoter, ...fleet, knownMembers }, undefined, 2)}\n`;
}

interface StoredRecord {
  readonly incarnation: string;
  readonly promise?: {
    readonly round: number;
    readonly founders: readonly { readonly name: string; readonly peerUrls: string[]; readonly incarnation: string }[];
    readonly givenUp: readonly string[];
    readonly uniqueClusterId?: boolean;
  };
  readonly wasVoter: boolean;
  readonly clusterId?: string;
  readonly knownMembers?: readonly { readonly id: string; readonly incarnation: string }[];
  readonly peerUrls?: readonly string[];
  readonly met?: readonly MetReplica[];
  readonly retiredData?: RetiredData;
}

function parse(text: string): DiscoveryRecord {
  try {
    const stored = JSON.parse(text) as StoredRecord;
    const { incarnation, promise, wasVoter, clusterId, peerUrls, met, retiredData } = stored;
    const knownMembers = stored.knownMembers?.map((one) => ({
      id: parseIdOrThrow(one.id),
      incarnation: parseIdOrThrow(one.incarnation),
    }));
    const progress = clusterId === undefined ? met && { met } : { clusterId: parseIdOrThrow(clusterId), retiredData };
    const fleet = { ...(peerUrls && { peerUrls }), ...(knownMembers && { knownMembers }), ...progress };
    if (promise === undefined) return { incarnation: parseIdOrThrow(incarnation), wasVoter, ...fleet };
    const initialMembers = promise.founders.map((one) =>
      BootstrapPeer.create({ ...one, incarnation: parseIdOrThrow(one.incarnation) }),
    );
    const { round, uniqueClusterId = false } = promise;
    const proposal = BootstrapProposal.create({ round, founders: initialMembers, uniqueClusterId });
    const promised = { founding: proposal, givenUp: promise.givenUp.map(parseIdOrThrow) };
    return { incarnation: parseIdOrThrow(incarnation), promised, wasVoter, ...fleet };
  } catch (error) {
    const advice =
      'it is only used before the first startup completes, so move the data directory aside and start with an empty one';
    throw new CorruptionError('data-dir', `the file ${fileName} cannot be read; ${advice}`, { reason: String(error) });
  }
}

function parseIdOrThrow(text: string): bigint {
  const id = parseId(text);
  if (id === undefined) throw new Error(`invalid ID: ${text}`);
  return id;
}
