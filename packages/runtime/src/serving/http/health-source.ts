/** Provides the member state that /health, /livez and /readyz report. */

import { randomFill } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { noMember, type Problem, type Problems } from '@quorate/base';
import { kvService } from '@quorate/proto';
import { etcdVersion, type Member, type ReplicaHealth, storageVersion } from '@quorate/server';
import type { DiskSpace } from '../disk-space.ts';
import type { HostWatch } from '../host-watch.ts';

export interface HealthSource {
  /** Returns the cluster's active alarms as AlarmType values, one per member and type. */
  alarms(): readonly number[];
  /** True on the client port of a fleet's replica that has no member to serve it. */
  readonly hasNoSeat?: boolean;
  hasLeader(): boolean;
  isLearner(): boolean;
  /** Performs a local read. Rejects with the error that a client would get. */
  serializableRead(): Promise<void>;
  /**
   * Performs a quorum read within the request timeout. Rejects with the error that a client would
   * get.
   */
  linearizableRead(): Promise<void>;
  /** Rejects if the member's disk is hung. */
  checkDisk(): Promise<void>;
  versions(): ServedVersions;
  /** Returns storage usage, formatted for display. */
  space(): Readonly<Record<string, string | number | undefined>>;
  /** Returns the active problems that need an operator's attention. */
  problems(): readonly Problem[];
}

/** Version strings in etcd's format. */
interface ServedVersions {
  /** The etcd version that this server reports to clients. */
  readonly server: string;
  readonly cluster: string;
  readonly storage: string;
}

export interface MemberHealthContext {
  readonly problems: Problems;
  readonly host: Pick<HostWatch, 'disk'>;
}

/** How long a WAL write may take. A failed liveness probe restarts the member, so this is as generous as the store's limit. */
const walStallMsMax = 60_000;
/** How long to wait for the thread pool, which is within the default timeout of a Kubernetes probe. */
const poolWaitMsMax = 200;

/** The pending probe of the thread pool. Checks share it, so that they do not pile up in a full pool. */
let poolProbe: Promise<boolean> | undefined;

export function memberHealth(member: Member, { problems, host }: MemberHealthContext): HealthSource {
  return {
    alarms: () => (member.isServing ? member.state.alarms.list().map(({ alarm }) => alarm) : []),
    hasLeader: () => member.leadership.leader !== noMember,
    isLearner: () => member.isLearner,
    serializableRead: () => readOne(member, true),
    linearizableRead: () => readOne(member, false),
    checkDisk: () => checkDisk(member),
    space: () => spaceOf(member, host.disk),
    problems: () => problems.current,
    versions: () => {
      const cluster = member.clusterVersion;
      return { server: etcdVersion, cluster: cluster ?? 'not_decided', storage: cluster ?? storageVersion };
    },
  };
}

/**
 * Returns the health of a member that is still discovering its cluster or receiving a snapshot:
 * live, but not ready.
 */
export function waitingHealth(problems: Problems): HealthSource {
  return {
    alarms: () => [],
    hasLeader: () => false,
    isLearner: () => false,
    serializableRead: () => Promise.resolve(),
    linearizableRead: () => Promise.reject(new Error('the member is waiting for its cluster')),
    checkDisk: () => Promise.resolve(),
    space: () => ({}),
    problems: () => problems.current,
    versions: () => ({ server: etcdVersion, cluster: 'not_decided', storage: storageVersion }),
  };
}

/**
 * Returns the health of a fleet's replica, whose member has the health `member`. Without a seat, it
 * is healthy if its calls reach a quorum.
 */
export function replicaHealth(replica: ReplicaHealth, member: HealthSource): HealthSource {
  return {
    ...member,
    hasLeader: () => (replica.isVoter() ? member : replica).hasLeader(),
    isLearner: () => false,
    serializableRead: () => (replica.isVoter() ? member.serializableRead() : Promise.resolve()),
    linearizableRead: () => replica.read(),
  };
}

/** Returns the health of a client port that cannot serve, because its replica is not a voter. */
export function seatlessPortHealth(problems: Problems): HealthSource {
  const linearizableRead = (): Promise<void> => Promise.reject(new Error(noSeatText));
  return { ...waitingHealth(problems), hasNoSeat: true, linearizableRead };
}

export const noSeatText = 'this replica is not a running voter, so its client port serves no calls';

/** Returns storage usage. A full disk counts as pressure even if the store is within its quota. */
function spaceOf(member: Member, disk: DiskSpace | undefined): ReturnType<HealthSource['space']> {
  const { report } = member.space;
  const pressure = report.pressure === 'none' ? (disk?.pressure ?? 'none') : report.pressure;
  return { ...report, pressure, diskFreeBytes: disk?.freeBytes };
}

/** Reads the first key, if any, without its value. */
async function readOne({ local }: Member, serializable: boolean): Promise<void> {
  const all = Buffer.from([0]);
  await local.unary(kvService.methods.range, { key: all, rangeEnd: all, limit: 1, keysOnly: true, serializable });
}

/**
 * The liveness check that rejects if the member's store or WAL is stalled. See
 * docs/internals/slow-disks.md for the invariants.
 */
export async function checkDisk(member: Pick<Member, 'isStoreStalled' | 'walWriteMs'>): Promise<void> {
  if (member.isStoreStalled) throw new Error("an operation on the store's disk is not completing");
  // In a full pool, the write may not have reached the disk yet.
  if (member.walWriteMs > walStallMsMax && (await isPoolResponsive()) && member.walWriteMs > walStallMsMax)
    throw new Error(`a WAL write has not completed for ${Math.round(member.walWriteMs)} ms`);
}

function isPoolResponsive(): Promise<boolean> {
  poolProbe ??= new Promise((resolve) => {
    randomFill(new Uint8Array(1), () => {
      poolProbe = undefined;
      resolve(true);
    });
  });
  return Promise.race([poolProbe, sleep(poolWaitMsMax, false, { ref: false })]);
}
