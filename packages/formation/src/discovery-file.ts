/**
 * The discovery file, in which a member without data persists its incarnation and its bootstrap
 * promise, or the cluster that it is a client of. The file is removed once the WAL is durable: if
 * it outlived a lost WAL, the member could resume under the same incarnation without its votes.
 */

import { CorruptionError, type Disk, formatId, parseId } from '@quorate/base';
import { BootstrapPeer, BootstrapProposal, PeerMember } from '@quorate/proto';
import { promotionMarkerName } from '@quorate/server';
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
  /** The last known members of this cluster, which tell it from another one with the same ID. */
  readonly knownMembers?: readonly PeerMember[] | undefined;
  readonly epoch?: number | undefined;
  /** The replicas met during a fleet's first startup, which may have bootstrapped since. */
  readonly met?: readonly KnownReplica[] | undefined;
  /** What remains to be done with the data of the member that used this directory. Only 0.12.0 writes `superseded`. */
  readonly retiredData?: 'delete' | 'keep' | 'superseded' | undefined;
  /** The directory to which that data moves. Versions up to 0.12.0 use fixed names instead. */
  readonly keptIn?: string | undefined;
}

export type KnownReplica = Pick<BootstrapPeer, 'name' | 'peerUrls'>;

/** A member in a JSON file. Version 0.11.0 wrote only the IDs. */
export interface StoredMember extends Partial<Pick<PeerMember, 'name' | 'peerUrls' | 'isLearner'>> {
  readonly id: string;
  readonly incarnation: string;
}

const fileName = 'forming';
/** Marker file for a replica of a fleet that started without data and has not opened yet. */
const newReplicaName = 'never-opened';

export async function readDiscoveryFile(disk: Disk): Promise<DiscoveryRecord | undefined> {
  const text = await readText(disk, fileName);
  return text === undefined ? undefined : parse(text);
}

/** Atomically replaces the discovery file. Resolves once it is durable. */
export function writeDiscoveryFile(disk: Disk, note: DiscoveryRecord): Promise<void> {
  return replaceFile(disk, fileName, format(note));
}

/**
 * Durably removes the discovery file, leaving a promotion marker if the member replaces a voter.
 * Must be called before a member with data contacts its peers.
 */
export async function removeDiscoveryFile(disk: Disk): Promise<void> {
  const note = await readDiscoveryFile(disk);
  if (note === undefined) return;
  if (note.wasVoter === true) {
    await writeFile(disk, promotionMarkerName, '');
    await disk.syncDirectory('.');
  }
  await disk.remove(fileName);
  await disk.syncDirectory('.');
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

/** Returns the content of a file, or undefined if it does not exist. */
export async function readText(disk: Disk, name: string): Promise<string | undefined> {
  if (!(await disk.exists(name))) return undefined;
  const file = await disk.open(name, { write: false });
  try {
    return (await file.read(0, await file.size())).toString('utf8');
  } finally {
    await file.close();
  }
}

/** Atomically and durably replaces a file. */
export async function replaceFile(disk: Disk, name: string, text: string): Promise<void> {
  await writeFile(disk, `${name}.next`, text);
  await disk.rename(`${name}.next`, name);
  await disk.syncDirectory('.');
}

export function formatMembers(members: readonly PeerMember[]): StoredMember[] {
  return members.map(({ id, incarnation, name, peerUrls, isLearner }) => ({
    id: formatId(id),
    incarnation: formatId(incarnation),
    name,
    peerUrls,
    isLearner,
  }));
}

export function parseMembers(members: readonly StoredMember[]): PeerMember[] {
  return members.map((one) =>
    PeerMember.create({ ...one, id: parseIdOrThrow(one.id), incarnation: parseIdOrThrow(one.incarnation) }),
  );
}

async function writeFile(disk: Disk, name: string, text: string): Promise<void> {
  await disk.remove(name);
  const file = await disk.create(name);
  await file.writeAndSync(0, [Buffer.from(text, 'utf8')]).finally(() => file.close());
}

function format(record: DiscoveryRecord): string {
  const { incarnation, peerUrls, promised, wasVoter = false, clusterId, epoch, met, retiredData, keptIn } = record;
  const initialMembers = promised?.founding.founders.map((initialMember) => ({
    ...initialMember,
    incarnation: formatId(initialMember.incarnation),
  }));
  const promise = promised && {
    ...promised.founding,
    founders: initialMembers,
    givenUp: promised.givenUp.map(formatId),
  };
  const fleet = { clusterId: clusterId === undefined ? undefined : formatId(clusterId), epoch, peerUrls, met };
  const knownMembers = record.knownMembers && formatMembers(record.knownMembers);
  return `${JSON.stringify({ incarnation: formatId(incarnation), promise, wasVoter, ...fleet, retiredData, keptIn, knownMembers }, undefined, 2)}\n`;
}

interface StoredRecord {
  readonly incarnation: string;
  /** Replaces `incarnation` in a file that 0.13.0 to 0.17.0 wrote with `keptIn`. */
  readonly nextIncarnation?: string;
  readonly promise?: {
    readonly round: number;
    readonly founders: readonly { readonly name: string; readonly peerUrls: string[]; readonly incarnation: string }[];
    readonly givenUp: readonly string[];
    readonly uniqueClusterId?: boolean;
  };
  readonly wasVoter: boolean;
  readonly clusterId?: string;
  readonly knownMembers?: readonly StoredMember[];
  readonly epoch?: number;
  readonly peerUrls?: readonly string[];
  readonly met?: readonly KnownReplica[];
  readonly retiredData?: 'delete' | 'keep';
  readonly keptIn?: string;
  readonly isSuperseded?: boolean;
}

function parse(text: string): DiscoveryRecord {
  try {
    const stored = JSON.parse(text) as StoredRecord;
    const { promise, wasVoter, clusterId, epoch, peerUrls, met, keptIn } = stored;
    const incarnation = stored.nextIncarnation ?? stored.incarnation;
    const retiredData: DiscoveryRecord['retiredData'] =
      stored.isSuperseded === true ? 'superseded' : stored.retiredData;
    const knownMembers = stored.knownMembers && parseMembers(stored.knownMembers);
    const progress =
      clusterId === undefined ? met && { met } : { clusterId: parseIdOrThrow(clusterId), epoch, retiredData, keptIn };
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
      'it is only used before the first startup completes, so move the contents of the data directory aside and start again';
    throw new CorruptionError('data-dir', `the file ${fileName} cannot be read; ${advice}`, { reason: String(error) });
  }
}

export function parseIdOrThrow(text: string): bigint {
  const id = parseId(text);
  if (id === undefined) throw new Error(`invalid ID: ${text}`);
  return id;
}
