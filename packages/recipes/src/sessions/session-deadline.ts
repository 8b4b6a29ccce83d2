/**
 * Stores the deadline of a session as whitespace after its JSON, so that the value remains the session's JSON.
 * A stored session may have been renewed by an earlier release, which moved it to another lease, so
 * the trailer also names the lease to which the deadline applies.
 */
import type { KeyValue } from '@quorate/client';

/** The four whitespace characters of JSON, as base-4 digits. */
const digits = ' \t\n\r';
const deadlineDigits = 24;
const leaseDigits = 32;
const trailerLength = deadlineDigits + leaseDigits;

/** Returns the value to store under `lease`. */
export function withDeadline(json: string, deadlineMs: number | undefined, lease: bigint): string {
  if (deadlineMs === undefined) return json;
  return json + encode(deadlineMs, deadlineDigits) + encodeLease(lease);
}

/** Returns undefined if an earlier release has written or renewed the session. */
export function deadlineOf({ value, lease }: KeyValue): number | undefined {
  const trailer = value.toString('latin1', Math.max(0, value.length - trailerLength));
  if (trailer.slice(deadlineDigits) !== encodeLease(lease)) return undefined;
  let deadlineMs = 0;
  for (let i = 0; i < deadlineDigits; i++) deadlineMs = deadlineMs * 4 + digits.indexOf(trailer[i]!);
  return deadlineMs;
}

/** Returns a stored value without its trailer. */
export function jsonOf({ value }: KeyValue): string {
  return value.toString().trimEnd();
}

function encodeLease(lease: bigint): string {
  return encode(BigInt.asUintN(64, lease), leaseDigits);
}

function encode(number: number | bigint, length: number): string {
  let text = '';
  for (const digit of number.toString(4)) text += digits[Number(digit)];
  return text.padStart(length, digits[0]);
}
