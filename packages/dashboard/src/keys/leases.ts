/** Reads leases with their keys, and finds the locks and elections among those keys. */
import { lockOrder } from '@quorate/recipes/browser';
import { call, isDenied } from '../api/gateway.ts';
import { idText, type LeaseResponse, numberOf } from '../api/messages.ts';
import { type ByteString, fromBase64, prefixRange } from '../text/bytes.ts';
import type { RangeReader } from './children.ts';
import { type Version, versionOf } from './version.ts';

export interface Lease {
  readonly id: string;
  /** Remaining and granted TTL, in seconds. */
  readonly left: number;
  readonly granted: number;
  /** Sorted. Undefined if the user cannot read all of them. */
  readonly keys: readonly ByteString[] | undefined;
}

/** Returns the IDs of all leases. It is denied unless the user can read all of their keys. */
export async function leaseIds(signal: AbortSignal): Promise<readonly string[]> {
  const { leases = [] } = await call<{ leases?: readonly { ID: string }[] }>('lease/leases', {}, { signal });
  return leases.map(({ ID }) => ID);
}

/** Finds an ID by its hex form, as the page and kvctl print it, or else by the decimal form that a client logs. */
export function findLeaseId(ids: readonly string[], text: string): string | undefined {
  const digits = text
    .trim()
    .toLowerCase()
    .replace(/^(?:0x)?0*/, '');
  return ids.find((id) => idText(id) === digits) ?? ids.find((id) => id === digits);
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

/** Returns undefined if the lease has expired or was revoked. */
export async function readLease(id: string, signal: AbortSignal): Promise<Lease | undefined> {
  const read = async (withKeys: boolean): Promise<Lease | undefined> => {
    const request = { ID: id, keys: withKeys };
    const { TTL, grantedTTL, keys = [] } = await call<LeaseResponse>('lease/timetolive', request, { signal });
    if (numberOf(grantedTTL) === 0) return undefined;
    const times = { left: numberOf(TTL), granted: numberOf(grantedTTL) };
    return { id, ...times, keys: withKeys ? keys.map(fromBase64).sort() : undefined };
  };
  return read(true).catch((error: unknown) => (isDenied(error) ? read(false) : Promise.reject(error)));
}

/** A client that holds a lock, leads an election, or waits to do so. */
export interface Contender {
  readonly version: Version;
  readonly lease: Lease | undefined;
  /** Other keys attached to the same lease, which may identify the client. */
  readonly others: readonly ByteString[];
  /** True if other holders or waiters depend on the same lease. */
  readonly sharesLease: boolean;
  /** True for a holder whose key is under the name, but belongs to a longer name or is an ordinary key. */
  readonly isForeign?: boolean;
}

/** A lock or an election. The oldest key under its name holds it, even if that key belongs to a longer name. */
export interface WaitQueue {
  readonly name: ByteString;
  /** The holder, followed by the waiters in order. */
  readonly contenders: readonly Contender[];
  /** The number of waiters, including those beyond `contenders`. */
  readonly waiterCount: number;
  /** True if there may be more waiters than that. */
  readonly isLowerBound: boolean;
}

/**
 * Matches the value that quorate's client stores in a lock. Election candidates choose their own.
 */
const lockOwner = /^.+, process \d+$/;

/** Checks whether a value identifies a host and a process. */
export function isProcessName(value: ByteString): boolean {
  return lockOwner.test(value);
}

export function isElection({ contenders }: Pick<WaitQueue, 'contenders'>): boolean {
  return contenders.some(({ version: { value }, isForeign }) => !isForeign && value !== '' && !isProcessName(value));
}

/** Maximum number of locks and elections to read. One lease may have a thousand. */
export const queuesMax = 1_000;
/** Maximum number of contenders of one name to list, and to count. */
const listedMax = 100;
const countedMax = 10_000;

/**
 * Finds locks and elections by their keys. With any etcd client, such a key ends with the ID of its
 * lease.
 */
export async function waitQueuesOf(leases: readonly Lease[], readRange: RangeReader): Promise<readonly WaitQueue[]> {
  const names = new Set(
    leases.flatMap((lease) => lease.keys?.flatMap((key) => contendedName(key, lease.id) ?? []) ?? []),
  );
  const byId = new Map(leases.map((lease) => [lease.id, usageOf(lease)]));
  const queues: WaitQueue[] = [];
  for (const name of [...names].toSorted().slice(0, queuesMax)) {
    const read = async (options: object): Promise<{ versions: readonly Version[]; more: boolean }> => {
      const range = { ...prefixRange(`${name}/`), serializable: true, ...options };
      const { kvs = [], more = false } = await readRange(range);
      const versions = kvs.map(versionOf).map((version) => ({ ...version, createRevision: version.created }));
      return { versions: versions.sort(lockOrder(name.length + 1)), more };
    };
    const isOwn = ({ key, lease }: Version): boolean => contendedName(key, lease) === name;
    const listed = await read({ limit: listedMax, sort_target: 'CREATE', sort_order: 'ASCEND' });
    const all = listed.more ? await read({ limit: countedMax, keys_only: true }) : listed;
    const [holder] = listed.versions;
    if (holder === undefined || !(all.more || all.versions.some(isOwn))) continue;
    // A lock with a longer name does not wait for this one.
    const isWaiter = (version: Version): boolean => version.key !== holder.key && isOwn(version);
    const contenders = [holder, ...listed.versions.filter(isWaiter)].map((version) => ({
      version,
      isForeign: !isOwn(version),
      ...(byId.get(version.lease) ?? unknownUsage),
    }));
    const waiterCount = Math.max(all.versions.filter(isWaiter).length, contenders.length - 1);
    queues.push({ name, contenders, waiterCount, isLowerBound: all.more });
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
  const { keys = [] } = lease;
  const others = keys.filter((key) => contendedName(key, lease.id) === undefined);
  return { lease, others, sharesLease: keys.length - others.length > 1 };
}
