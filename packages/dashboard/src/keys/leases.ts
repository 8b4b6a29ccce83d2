/** Reads leases with their keys, and finds the locks and elections among those keys. */
import { call } from '../api/gateway.ts';
import { type LeaseResponse, numberOf } from '../api/messages.ts';
import { type ByteString, fromBase64, prefixRange } from '../text/bytes.ts';
import type { RangeReader } from './children.ts';
import { type Version, versionOf } from './version.ts';

export interface Lease {
  readonly id: string;
  /** Remaining and granted TTL, in seconds. */
  readonly left: number;
  readonly granted: number;
  readonly keys: readonly ByteString[];
}

/** Returns the IDs of all leases. */
export async function leaseIds(signal: AbortSignal): Promise<readonly string[]> {
  const { leases = [] } = await call<{ leases?: readonly { ID: string }[] }>('lease/leases', {}, { signal });
  return leases.map(({ ID }) => ID);
}

/** Returns the remaining TTL of a lease in seconds, or -1 if the lease does not exist. */
export async function remainingTtl(id: string, signal: AbortSignal): Promise<number> {
  const { TTL, grantedTTL } = await call<LeaseResponse>('lease/timetolive', { ID: id }, { signal });
  return numberOf(grantedTTL) === 0 ? -1 : Math.max(numberOf(TTL), 0);
}

/** Browsers open at most six connections per host. This leaves one for the rest of the page. */
const concurrency = 5;

/** Reads the leases in the order of `ids`, skipping those that have expired. */
export async function readLeases(ids: readonly string[], signal: AbortSignal): Promise<readonly Lease[]> {
  const found: (Lease | undefined)[] = [];
  const left = ids.map((id, i) => [i, id] as const);
  const work = async (): Promise<void> => {
    for (let next = left.shift(); next !== undefined; next = left.shift())
      found[next[0]] = await readLease(next[1], signal);
  };
  await Promise.all(Array.from({ length: concurrency }, work));
  return found.filter((lease) => lease !== undefined);
}

async function readLease(id: string, signal: AbortSignal): Promise<Lease | undefined> {
  const {
    TTL,
    grantedTTL,
    keys = [],
  } = await call<LeaseResponse>('lease/timetolive', { ID: id, keys: true }, { signal });
  if (numberOf(grantedTTL) === 0) return undefined;
  return { id, left: numberOf(TTL), granted: numberOf(grantedTTL), keys: keys.map(fromBase64) };
}

/** A client that holds a lock, leads an election, or waits to do so. */
export interface Contender {
  readonly version: Version;
  readonly lease: Lease | undefined;
  /** Other keys attached to the same lease, which may identify the client. */
  readonly others: readonly ByteString[];
  /** True if other holders or waiters depend on the same lease. */
  readonly sharesLease: boolean;
}

/** A lock or an election. Each contender has a key under its name, and the oldest key wins. */
export interface WaitQueue {
  readonly name: ByteString;
  /** The holder, followed by the waiters in order. */
  readonly contenders: readonly Contender[];
}

/**
 * Matches the value that quorate's client stores in a lock. Election candidates choose their own.
 */
const lockOwner = /^.+, process \d+$/;

/** Checks whether a value identifies a host and a process. */
export function isProcessName(value: ByteString): boolean {
  return lockOwner.test(value);
}

export function isElection({ contenders }: WaitQueue): boolean {
  return contenders.some(({ version: { value } }) => value !== '' && !isProcessName(value));
}

/** Maximum number of locks and elections to read. One lease may have a thousand. */
export const queuesMax = 1_000;

/**
 * Finds locks and elections by their keys. With any etcd client, such a key ends with the ID of its
 * lease.
 */
export async function waitQueuesOf(leases: readonly Lease[], readRange: RangeReader): Promise<readonly WaitQueue[]> {
  const names = new Set(leases.flatMap((lease) => lease.keys.flatMap((key) => contendedName(key, lease.id) ?? [])));
  const byId = new Map(leases.map((lease) => [lease.id, usageOf(lease)]));
  const queues: WaitQueue[] = [];
  for (const name of [...names].toSorted().slice(0, queuesMax)) {
    const request = {
      ...prefixRange(`${name}/`),
      limit: 100,
      sort_target: 'CREATE',
      sort_order: 'ASCEND',
      serializable: true,
    };
    const { kvs = [] } = await readRange(request);
    const contenders = kvs
      .map(versionOf)
      .filter(({ key, lease }) => contendedName(key, lease) === name)
      .map((version) => ({ version, ...(byId.get(version.lease) ?? unknownUsage) }));
    if (contenders.length > 0) queues.push({ name, contenders });
  }
  return queues;
}

/** Returns the lock or election that `key` contends for, or undefined for any other key. */
export function contendedName(key: ByteString, lease: string): ByteString | undefined {
  // The lease ID is formatted as a signed int64, as in Go. Callers that share it prepend a number.
  const ending = new RegExp(`/(?:\\d+\\.)?${BigInt.asIntN(64, BigInt(lease)).toString(16)}$`).exec(key);
  return lease !== '0' && ending !== null && ending.index > 0 ? key.slice(0, ending.index) : undefined;
}

type LeaseUsage = Omit<Contender, 'version'>;

const unknownUsage: LeaseUsage = { lease: undefined, others: [], sharesLease: false };

function usageOf(lease: Lease): LeaseUsage {
  // Keys of other locks and elections do not help to identify the client.
  const others = lease.keys.filter((key) => contendedName(key, lease.id) === undefined);
  return { lease, others, sharesLease: lease.keys.length - others.length > 1 };
}
