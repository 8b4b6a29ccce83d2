import type { MemberId } from '@quorate/base';
import { silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { AlarmMember, AlarmRequestAlarmAction, AlarmType, InternalRaftRequest, KvError } from '@quorate/proto';
import { Quota } from '@quorate/quota';
import type { Reply } from '@quorate/rpc';
import { beforeEach, expect, test } from 'vitest';
import { RequestTimeout } from '../consensus/request-timeout.ts';
import { SpaceGate, type SpaceGateOptions } from './space-gate.ts';
import { Write, type WriteCall } from './write.ts';

const me = 1n;
const timeoutMs = 5_000;

let clock: ManualClock;
let inUseBytes: number;
let stagedBytes: number;
let retainedTombstoneBytes: number;
/** The effect of a running defragmentation. */
let copy: { withheldBytes: number; reclaimableBytes: number };
let alarms: MemberId[];
let members: MemberId[];
let compactions: number;
let hasHistory: boolean;
let isLeader: boolean;
/** Proposals that are still pending. */
let proposed: { request: InternalRaftRequest; decide: (error?: KvError) => void }[];
/** The outcomes of the requests, in order. */
let outcomes: string[];

beforeEach(() => {
  clock = new ManualClock();
  inUseBytes = 0;
  stagedBytes = 0;
  retainedTombstoneBytes = 0;
  copy = { withheldBytes: 0, reclaimableBytes: 0 };
  alarms = [];
  members = [1n, 2n, 3n];
  compactions = 0;
  hasHistory = true;
  isLeader = true;
  proposed = [];
  outcomes = [];
});

function gate(disarms = true, disk?: SpaceGateOptions['disk']): SpaceGate {
  const state = {
    // The file never shrinks automatically, so its size is irrelevant.
    backend: { sizeBytes: () => 5_000, sizeInUseBytes: () => inUseBytes, stagedBytes },
    alarms: {
      any: () => alarms.length > 0,
      has: (member: MemberId) => alarms.includes(member),
      list: () => alarms.map((memberID) => AlarmMember.create({ memberID, alarm: AlarmType.NOSPACE })),
    },
    members: { has: (id: MemberId) => members.includes(id) },
    store: { isCompacting: false, retainedTombstoneBytes },
  };
  return new SpaceGate({
    memberId: me,
    clock,
    quota: new Quota({ limitBytes: 1_000, logger: silentLogger, meter: silentMeter }),
    disk,
    isLeader: () => isLeader,
    isServing: () => true,
    state: () => state as unknown as ReturnType<ConstructorParameters<typeof SpaceGate>[0]['state']>,
    propose: (request, done) => {
      const decide = (error?: KvError): void => {
        const { action, memberID } = request.alarm!;
        if (error === undefined) alarms = alarms.filter((member) => member !== memberID);
        if (error === undefined && action === AlarmRequestAlarmAction.ACTIVATE) alarms.push(memberID);
        done(error ?? ({} as Parameters<typeof done>[0]));
      };
      proposed.push({ request, decide });
    },
    freeSpace: () => {
      compactions += Number(hasHistory);
      return hasHistory;
    },
    withheldBytes: () => copy.withheldBytes,
    reclaimableBytes: () => copy.reclaimableBytes,
    disarms,
    timeout: new RequestTimeout(clock, timeoutMs, Number.POSITIVE_INFINITY),
  });
}

/** Submits a write the way its queue does, and records its outcome. */
function request(space: SpaceGate, name: string, cost = 10): void {
  const fail = (error: unknown): void => void outcomes.push(`${name}: ${(error as KvError).code}`);
  const sinceMs = clock.nowMs();
  const attempt = (): void => {
    if (write.isDone) return;
    if (space.admits(write, sinceMs)) outcomes.push(`${name}: made`);
    else space.wait(write, sinceMs);
  };
  const write = new Write(undefined, InternalRaftRequest.create(), { fail } as Reply<unknown>, cost, attempt);
  attempt();
}

test('a write over the quota waits for compaction and proceeds once space is free', () => {
  const space = gate();
  inUseBytes = 985;
  request(space, 'small');
  request(space, 'large', 100);
  request(space, 'free', 0);
  space.check();
  expect(outcomes).toEqual(['small: made', 'free: made']);
  inUseBytes = 500;
  space.check();
  expect(outcomes.at(-1)).toBe('large: made');
  expect(proposed).toEqual([]);
});

test('raises the alarm once and rejects all waiting writes when no history is left to compact', () => {
  const space = gate();
  inUseBytes = 995;
  request(space, 'first');
  hasHistory = false;
  space.check();
  request(space, 'second');
  expect(outcomes).toEqual([]);
  expect(proposed).toHaveLength(1);
  expect(proposed[0]!.request.alarm).toMatchObject({ memberID: me, alarm: AlarmType.NOSPACE });
  proposed[0]!.decide();
  expect(outcomes).toEqual(['first: noSpace', 'second: noSpace']);
  request(space, 'third');
  expect(outcomes.at(-1)).toBe('third: noSpace');
  expect(proposed).toHaveLength(1);
});

test('disarms the alarm when 5% of the quota is free, and resumes the waiting writes', () => {
  const space = gate();
  alarms = [me];
  inUseBytes = 960;
  request(space, 'write');
  expect(outcomes).toEqual([]);
  inUseBytes = 950;
  space.check();
  space.check();
  expect(proposed).toHaveLength(1);
  proposed[0]!.decide(new KvError('timeout'));
  expect(alarms).toEqual([me]);
  space.check();
  proposed[1]!.decide();
  expect(alarms).toEqual([]);
  expect(outcomes).toEqual(['write: made']);
});

test('disarms the alarm and admits writes if only retained tombstones fill the quota', () => {
  [alarms, inUseBytes, retainedTombstoneBytes, hasHistory] = [[me], 1_000, 400, false];
  const space = gate();
  request(space, 'write', 300);
  proposed[0]!.decide();
  expect({ alarms, outcomes }).toEqual({ alarms: [], outcomes: ['write: made'] });
});

test('the leader disarms the alarm of a removed member', () => {
  const space = gate();
  alarms = [2n, 7n];
  isLeader = false;
  space.check();
  expect(proposed).toEqual([]);
  isLeader = true;
  space.check();
  proposed[0]!.decide();
  expect(alarms).toEqual([2n]);
  expect(proposed).toHaveLength(1);
});

test('the leader disarms an alarm that another member leaves active, at a limited rate', () => {
  const space = gate();
  /** The times, in seconds, at which the alarm was disarmed. */
  const taken: number[] = [];
  for (let second = 0; second < 200; second++) {
    // The member is still full and immediately raises the alarm again.
    alarms = [2n];
    space.check();
    if (proposed.length > 0) taken.push(second);
    proposed.pop()?.decide();
    clock.advance(1_000);
  }
  expect(taken).toEqual([10, 70, 130, 190]);
  inUseBytes = 990;
  clock.advance(600_000);
  alarms = [2n];
  space.check();
  expect(proposed).toEqual([]);
});

test('the leader compacts once for the alarm of another member, and again while it is short of space', () => {
  const space = gate();
  alarms = [2n];
  isLeader = false;
  space.check();
  expect(compactions).toBe(0);
  isLeader = true;
  inUseBytes = 900;
  space.check();
  space.check();
  expect(compactions).toBe(1);
  inUseBytes = 990;
  space.check();
  expect(compactions).toBe(2);
});

test('without automatic compaction, the NOSPACE alarm stays active until it is disarmed manually', () => {
  hasHistory = false;
  const space = gate(false);
  inUseBytes = 995;
  request(space, 'first');
  proposed[0]!.decide();
  inUseBytes = 100;
  space.check();
  // The write is rejected at apply time.
  request(space, 'second');
  expect(outcomes).toEqual(['first: noSpace', 'second: made']);
  expect(alarms).toEqual([me]);
});

test('waiting writes fail after the request timeout or when the gate stops', () => {
  const space = gate();
  inUseBytes = 995;
  request(space, 'first');
  clock.advance(timeoutMs - 1);
  request(space, 'second');
  expect(outcomes).toEqual([]);
  clock.advance(1);
  space.check();
  expect(outcomes).toEqual(['first: noSpace']);
  space.stop();
  request(space, 'third');
  expect(outcomes).toEqual(['first: noSpace', 'second: stopped', 'third: stopped']);
});

test.each([
  ['the part of the quota that is not withheld', 900],
  ['the whole quota', 1_040],
])('when other members have used %s during a copy, admits the writes that will fit after it', (_used, usedBytes) => {
  const space = gate();
  inUseBytes = usedBytes;
  copy = { withheldBytes: 150, reclaimableBytes: 400 };
  request(space, 'small');
  request(space, 'too large', 600);
  clock.advance(timeoutMs - 1);
  space.check();
  expect(outcomes).toEqual([]);
  clock.advance(1);
  space.check();
  expect(outcomes).toEqual(['small: made', 'too large: noSpace']);
  expect(proposed).toEqual([]);
});

test('counts staged, uncommitted bytes against the quota', () => {
  inUseBytes = 600;
  stagedBytes = 300;
  const space = gate();
  expect(
    [99, 100].map((cost) => space.admits({ call: undefined, cost, request: InternalRaftRequest.create() })),
  ).toEqual([true, false]);
});

test('keeps the alarm while staged writes fill the quota', () => {
  [inUseBytes, stagedBytes, alarms] = [500, 495, [me]];
  gate().check();
  expect(proposed).toEqual([]);
});

test.each([
  ['an embedded caller', { embedded: { isQueued: false } }, 'the disk is full'],
  ['a client of the etcd API', {}, 'etcdserver: mvcc: database space exceeded'],
])('a full disk rejects %s with its text', async (_caller, call, text) => {
  hasHistory = false;
  const error = Object.assign(new KvError('noSpace'), { message: 'the disk is full' });
  const space = gate(true, { admits: () => false, isExhausted: false, measure: async () => {}, reject: () => error });
  const failure = await new Promise((fail) => {
    const write = new Write(call as WriteCall, InternalRaftRequest.create(), { fail } as Reply<unknown>, 10, () => {});
    space.wait(write, clock.nowMs());
  });
  expect([failure, proposed]).toEqual([expect.objectContaining({ code: 'noSpace', message: text }), []]);
});
