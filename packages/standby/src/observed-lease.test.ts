import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ObservedLease } from './observed-lease.ts';

const times = {
  /** In seconds. */
  ttl: fc.integer({ min: 2, max: 120 }),
  /** Time of the first poll, as a fraction of the first lease period. */
  begin: fc.double({ min: 0, max: 1, noNaN: true }),
  /** Response latencies and polling delays. */
  delaysMs: fc.array(fc.integer({ min: 0, max: 200 }), { minLength: 1 }),
};

/** Observes, until `untilMs`, a lease that is renewed at each third of its TTL until `deadMs`. */
function seen(
  { ttl, begin, delaysMs }: { readonly ttl: number; readonly begin: number; readonly delaysMs: readonly number[] },
  { deadMs, untilMs }: { readonly deadMs: number; readonly untilMs: number },
): ObservedLease {
  const ttlMs = ttl * 1_000;
  const lease = new ObservedLease(ttlMs);
  let nowMs = begin * ttlMs;
  for (let i = 0; nowMs < untilMs; i += 1) {
    const receivedMs = nowMs + delaysMs[i % delaysMs.length]!;
    const renewedMs = (Math.floor((3 * Math.min(receivedMs, deadMs)) / ttlMs) * ttlMs) / 3;
    const left = Math.floor((renewedMs + ttlMs - receivedMs) / 1_000);
    if (receivedMs < untilMs) lease.observe({ receivedMs, ttl: left, grantedTTL: ttl });
    nowMs = Math.max(lease.nextMs, receivedMs) + delaysMs[(i + 1) % delaysMs.length]!;
  }
  return lease;
}

test('considers a dead holder gone soon after its lease expires, and never before', () => {
  const property = fc.property(fc.record(times), fc.integer({ min: -2_000, max: 1_000 }), (given, lateMs) => {
    const ttlMs = given.ttl * 1_000;
    const endMs = 6 * ttlMs;
    const vanishedMs = endMs + lateMs;
    const goneMs = vanishedMs + seen(given, { deadMs: endMs - ttlMs, untilMs: vanishedMs }).graceMs(vanishedMs);
    expect(goneMs).toBeGreaterThanOrEqual(endMs);
    // With slower responses the last second may be observed only once, so the full TTL applies.
    const isQuick = Math.max(...given.delaysMs) <= 100;
    if (lateMs >= 0 && isQuick) expect(goneMs).toBeLessThanOrEqual(Math.max(vanishedMs, endMs + 500));
  });
  fc.assert(property, { numRuns: 2_000 });
});

test('waits out the lease whenever the keys of a renewing holder disappear', () => {
  const property = fc.property(fc.record(times), fc.double({ min: 2, max: 6, noNaN: true }), (given, part) => {
    const ttlMs = given.ttl * 1_000;
    const vanishedMs = part * ttlMs;
    expect(seen(given, { deadMs: vanishedMs, untilMs: vanishedMs }).graceMs(vanishedMs)).toBe(ttlMs);
  });
  fc.assert(property, { numRuns: 2_000 });
});

test('ignores a single response from a paused leader, and responses for an expired lease', () => {
  const lease = new ObservedLease(4_000);
  expect(lease.graceMs(0)).toBe(4_000);
  lease.observe({ receivedMs: 0, ttl: 8, grantedTTL: 10 });
  lease.observe({ receivedMs: 5_000, ttl: 0, grantedTTL: 10 });
  lease.observe({ receivedMs: 8_000, ttl: -2, grantedTTL: 10 });
  lease.observe({ receivedMs: 8_200, ttl: -1, grantedTTL: 0 });
  expect(lease.graceMs(9_000)).toBe(10_000);
});

test('forgets the last second of a lease that a new leader has extended', () => {
  const lease = new ObservedLease(10_000);
  lease.observe({ receivedMs: 0, ttl: 0, grantedTTL: 10 });
  lease.observe({ receivedMs: 200, ttl: 0, grantedTTL: 10 });
  expect(lease.graceMs(300)).toBe(700);
  lease.observe({ receivedMs: 400, ttl: 10, grantedTTL: 10 });
  expect(lease.graceMs(2_000)).toBe(10_000);
});
