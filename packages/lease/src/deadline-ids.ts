/**
 * Encodes the deadline of a lease that is never renewed in its ID. Every log entry, record, snapshot
 * and backup already has the ID and the granted TTL, and earlier releases and etcd keep both.
 *
 * | bits | content |
 * |---|---|
 * | 1 | 0, because etcd's tools mishandle negative IDs |
 * | 19 | a checksum of the other bits and the granted TTL |
 * | 32 | the time of the grant in Unix seconds, rounded up |
 * | 12 | a serial number |
 */
import type { LeaseId } from '@quorate/base';
import { leaseTtlMax } from './rules.ts';

/** Number of IDs for each TTL and second. */
export const serialCount: number = 2 ** 12;

const dayMs = 86_400_000;
/** The longest downtime that a deadline can prove. A clock that implies more is taken to be wrong. */
const downtimeMsMax = 366 * dayMs;
/** How much later than its countdown a deadline can be, unless a clock is wrong. */
const leadMsMax = dayMs;

/** Returns the ID of a lease that expires `ttl` seconds after `wallMs`, or undefined if that time does not fit. */
export function idWithDeadline(wallMs: number, ttl: number, serial: number): LeaseId | undefined {
  const second = Math.ceil(wallMs / 1_000);
  if (!(second > 0 && second < 2 ** 32)) return undefined;
  return (BigInt(checksum(second, serial, ttl)) << 44n) | BigInt(second * serialCount + serial);
}

/** Returns the deadline of a lease in Unix milliseconds, or undefined for an ordinary lease. */
export function deadlineOf(id: LeaseId, ttl: number): number | undefined {
  const low = Number(BigInt.asUintN(44, id));
  const second = Math.floor(low / serialCount);
  if (second === 0 || Number(id >> 44n) !== checksum(second, low % serialCount, ttl)) return undefined;
  return (second + ttl) * 1_000;
}

/**
 * Returns the granted TTL of a lease whose deadline had passed at `wallMs`, by trying the checksum.
 * Undefined for an ordinary lease, or one granted over a week earlier, because false matches grow with the range.
 */
export function expiredTtlOf(id: LeaseId, wallMs: number): number | undefined {
  const low = Number(BigInt.asUintN(44, id));
  const [second, serial, expected] = [Math.floor(low / serialCount), low % serialCount, Number(id >> 44n)];
  const ageMs = wallMs - second * 1_000;
  if (second === 0 || ageMs > 7 * dayMs) return undefined;
  for (let ttl = 1; ttl * 1_000 <= ageMs; ttl++) if (checksum(second, serial, ttl) === expected) return ttl;
  return undefined;
}

/** Returns the shortest TTL from `ttl` on with which `id` has no deadline. It is nearly always `ttl`. */
export function ordinaryTtl(id: LeaseId, ttl: number): number {
  let ordinary = ttl;
  while (ordinary <= leaseTtlMax && deadlineOf(id, ordinary) !== undefined) ordinary++;
  return ordinary;
}

/** Returns whether downtime explains the difference between the times left by a deadline and by a countdown. */
export function isCredible(deadlineLeftMs: number, countdownLeftMs: number): boolean {
  const downtimeMs = Math.max(countdownLeftMs, 0) - deadlineLeftMs;
  return downtimeMs >= -leadMsMax && downtimeMs <= downtimeMsMax;
}

/** Mixes with MurmurHash3's finalizer. It is part of the stored format, and must never change. */
function checksum(second: number, serial: number, ttl: number): number {
  let hash = 0x7d7a_11e5;
  for (const word of [second, serial, ttl]) {
    hash ^= word;
    hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b);
    hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
    hash ^= hash >>> 16;
  }
  return hash >>> 13;
}
