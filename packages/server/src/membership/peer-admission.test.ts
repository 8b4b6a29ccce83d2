import type { MembershipStore } from '@quorate/apply';
import { type MemberId, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { kvdSettingNames } from '../common/setting-names.ts';
import { Refusal } from '../peers/peer-transport.ts';
import { PeerAdmission } from './peer-admission.ts';

/** Of the others. */
const program = '0.1.1';

/** Member 1 and what it knows of others. */
function setUp() {
  const clock = new ManualClock();
  const removed = new Set<MemberId>();
  const incarnations = new Map<MemberId, bigint>();
  const expelled: string[] = [];
  const durable: (() => void)[] = [];
  let refusalChanges = 0;
  const members = {
    has: (id: MemberId) => id < 5n && !removed.has(id),
    wasRemoved: (id: MemberId) => removed.has(id),
    removedIds: () => [...removed],
    incarnationOf: (id: MemberId) => incarnations.get(id) ?? 0n,
    neededVersion: '0.1.1',
  } as unknown as MembershipStore;
  const admission = new PeerAdmission({
    memberId: 1n,
    incarnation: 7n,
    clock,
    logger: silentLogger,
    names: kvdSettingNames,
    members: () => members,
    makeDurable: () => new Promise<void>((resolve) => durable.push(resolve)),
    refusalsChanged: () => refusalChanges++,
    onExpelled: (error) => expelled.push(error.message),
  });
  const settle = async (): Promise<void> => {
    for (const resolve of durable.splice(0)) resolve();
    await Promise.resolve();
    await Promise.resolve();
  };
  return { clock, removed, incarnations, expelled, admission, settle, refusalChanges: () => refusalChanges };
}

test('a removed member goes unread at once, and is told only when its removal is known for good', async () => {
  const { removed, admission, settle, refusalChanges } = setUp();
  removed.add(2n);
  admission.membersChanged();
  expect(admission.isRemoved(2n)).toBe(true);
  await new Promise((resolve) => setImmediate(resolve));
  expect(admission.refusalOf({ from: 2n, incarnation: 0n, program })).toBeUndefined();
  await settle();
  expect(admission.refusalOf({ from: 2n, incarnation: 0n, program })).toBe(Refusal.removed);
  expect(refusalChanges()).toBe(1);
});

test('members are those on the list', () => {
  const { removed, admission } = setUp();
  removed.add(3n);
  expect([2n, 3n, 9n].map((id) => admission.isMember(id))).toEqual([true, false, false]);
});

test('a member that named its data directory is refused with any other', () => {
  const { incarnations, admission } = setUp();
  expect(admission.refusalOf({ from: 2n, incarnation: 5n, program })).toBeUndefined();
  incarnations.set(2n, 5n);
  expect(admission.refusalOf({ from: 2n, incarnation: 5n, program })).toBeUndefined();
  expect(admission.refusalOf({ from: 2n, incarnation: 6n, program })).toBe(Refusal.otherIncarnation);
});

test('a member that others refuse ends once, with advice', () => {
  const { expelled, admission } = setUp();
  admission.refusedBy(2n, Refusal.otherIncarnation);
  admission.refusedBy(3n, Refusal.removed);
  expect(expelled).toEqual([expect.stringMatching(/already been bootstrapped.*kvctl member remove 1/)]);
});

test('a member that knows of its own removal waits for another to say so, for a minute', () => {
  const { clock, removed, expelled, admission } = setUp();
  removed.add(1n);
  admission.membersChanged();
  admission.membersChanged();
  clock.advance(59_999);
  expect(expelled).toEqual([]);
  clock.advance(1);
  expect(expelled).toEqual([expect.stringContaining('permanently removed from the cluster')]);
});

test('a member that finds its id taken by another data directory in its own log ends, with advice', () => {
  const { clock, incarnations, expelled, admission } = setUp();
  incarnations.set(1n, 7n);
  admission.membersChanged();
  clock.advance(0);
  expect(expelled).toEqual([]);
  incarnations.set(1n, 6n);
  admission.membersChanged();
  admission.membersChanged();
  clock.advance(0);
  expect(expelled).toEqual([expect.stringMatching(/already been bootstrapped.*kvctl member remove 1/)]);
});

test('a member that is too old for what the cluster uses is refused with the version to install', () => {
  const { admission } = setUp();
  for (const old of [{}, { program: '' }, { program: '0.1.0' }]) {
    expect(admission.refusalOf({ from: 2n, incarnation: 5n, ...old })).toBe('needs kvd 0.1.1 or later');
  }
});
