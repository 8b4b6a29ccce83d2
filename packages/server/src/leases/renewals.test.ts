import { MemoryBackendFactory } from '@quorate/backend';
import { type LeaseId, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Lessor } from '@quorate/lease';
import { KvError } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { ReadDone } from '../consensus/read-index.ts';
import { Renewals } from './renewals.ts';

async function setUp(granted: readonly LeaseId[], isEager = false) {
  const clock = new ManualClock();
  const backend = await new MemoryBackendFactory().forProcess({}).open('db');
  const lessor = Lessor.open({ backend, clock, meter: silentMeter });
  for (const id of granted) lessor.grant(id, 60);
  lessor.promote(0);
  const confirms: ReadDone[] = [];
  const eager: boolean[] = [];
  const leading = { lessor: lessor as Lessor | undefined };
  const said: string[] = [];
  /** Returns the number of responses in each turn. */
  const turns: number[] = [];
  const renewals = new Renewals({
    clock: {
      nowMs: () => clock.nowMs(),
      wallMs: () => clock.wallMs(),
      after: (delayMs, fn) => clock.after(delayMs, fn),
      soon: (fn) =>
        clock.soon(() => {
          const before = said.length;
          fn();
          if (said.length > before) turns.push(said.length - before);
        }),
    },
    reads: {
      confirm: (done, isEager = false) => {
        confirms.push(done);
        eager.push(isEager);
      },
    },
    primary: () => leading.lessor,
    electionMs: 1_000,
    isEager,
  });
  const renew = (id: LeaseId): void =>
    renewals.add({
      id,
      renewed: (ttl) => void said.push(`${id} for ${ttl}`),
      failed: (error) => void said.push(`${id} ${error.code}`),
      undecided: () => void said.push(`${id} undecided`),
    });
  return { clock, lessor, confirms, eager, leading, said, turns, renewals, renew };
}

test('renewals from one turn share a quorum confirmation and wait for it', async () => {
  const { clock, confirms, said, renew } = await setUp([1n, 2n]);
  renew(1n);
  renew(2n);
  renew(3n);
  clock.advance(1);
  expect([confirms.length, said]).toEqual([1, []]);
  confirms[0]!(undefined);
  clock.advance(1);
  expect(said).toEqual(['1 for 60', '2 for 60', '3 for 0']);
});

test('renewals that arrive after a confirmation was requested wait for the next one', async () => {
  const { clock, confirms, said, renew } = await setUp([1n, 2n]);
  renew(1n);
  clock.advance(1);
  renew(2n);
  confirms[0]!(undefined);
  clock.advance(1);
  expect([confirms.length, said]).toEqual([2, ['1 for 60']]);
  confirms[1]!(undefined);
  clock.advance(1);
  expect(said).toEqual(['1 for 60', '2 for 60']);
});

test('processes 5,000 renewals in arrival order, 200 per turn, across several confirmations', async () => {
  const ids = Array.from({ length: 5_000 }, (_, i) => BigInt(i + 1));
  const { clock, confirms, said, turns, renew } = await setUp(ids);
  for (const id of ids.slice(0, 2_450)) renew(id);
  clock.advance(1);
  for (const id of ids.slice(2_450)) renew(id);
  clock.advance(1);
  for (const done of confirms) done(undefined);
  clock.advance(1);
  expect(said).toEqual(ids.map((id) => `${id} for 60`));
  expect(turns).toEqual(Array.from({ length: 25 }, () => 200));
});

test('fails a renewal with the error from its quorum confirmation', async () => {
  const { clock, confirms, said, renew } = await setUp([1n]);
  renew(1n);
  clock.advance(1);
  confirms[0]!(new KvError('timeout'));
  clock.advance(1);
  expect(said).toEqual(['1 timeout']);
});

test('falls back to the slow path for expired or checkpointed leases and after leadership loss', async () => {
  const { clock, lessor, confirms, leading, said, renew } = await setUp([1n, 2n, 3n]);
  lessor.checkpoint(2n, 30);
  clock.advance(45_000);
  lessor.renew(1n);
  clock.advance(20_000);
  for (const id of [1n, 2n, 3n]) renew(id);
  clock.advance(1);
  confirms[0]!(undefined);
  clock.advance(1);
  expect(said).toEqual(['1 for 60', '2 undecided', '3 undecided']);
  renew(1n);
  clock.advance(1);
  confirms[1]!(undefined);
  leading.lessor = undefined;
  clock.advance(1);
  expect(said.at(-1)).toBe('1 undecided');
});

test('hands pending renewals to the slow path as soon as leadership is lost', async () => {
  const { clock, confirms, said, renewals, renew } = await setUp([1n, 2n]);
  renew(1n);
  clock.advance(1);
  confirms[0]!(undefined);
  clock.advance(1);
  renew(2n);
  clock.advance(1);
  renew(1n);
  renewals.leadershipLost();
  clock.advance(1);
  confirms[1]!(new KvError('timeout'));
  expect([confirms.length, said]).toEqual([2, ['1 for 60', '2 undecided', '1 undecided']]);
});

test('requests a new confirmation if the process stalled after the last one', async () => {
  const { clock, confirms, said, renew } = await setUp([1n]);
  renew(1n);
  clock.advance(1);
  confirms[0]!(undefined);
  clock.skip(501);
  clock.advance(1);
  expect([confirms.length, said]).toEqual([2, []]);
  confirms[1]!(undefined);
  clock.advance(1);
  expect(said).toEqual(['1 for 60']);
});

test('an eager renewal does not wait for unapplied entries unless the lease is unknown', async () => {
  const { clock, confirms, eager, said, renew } = await setUp([1n], true);
  renew(1n);
  renew(2n);
  clock.advance(1);
  expect(eager).toEqual([true]);
  confirms[0]!(undefined, true);
  clock.advance(1);
  expect(said).toEqual(['1 for 60', '2 undecided']);
  renew(2n);
  clock.advance(1);
  confirms[1]!(undefined, false);
  clock.advance(1);
  expect(said.at(-1)).toBe('2 for 0');
});
