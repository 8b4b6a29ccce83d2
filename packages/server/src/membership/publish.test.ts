import type { ApplyResult } from '@quorate/apply';
import { Deferred, type MemberId, StorageError, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { type InternalRaftRequest, KvError, MemberAttributesSet } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { ReadDone } from '../consensus/read-index.ts';
import { leadershipOfFirst } from '../testing/leadership.ts';
import { publish } from './publish.ts';

const timeoutMs = 7_000;
const applied = { response: Buffer.alloc(0) } as unknown as ApplyResult;

function setUp({ stored = [] as boolean[], raises = [] as Deferred<void>[] } = {}) {
  const clock = new ManualClock();
  const connectedSinceMs = (_peer: MemberId): undefined => undefined;
  const leadership = leadershipOfFirst(clock, connectedSinceMs);
  const proposed: {
    readonly request: InternalRaftRequest;
    readonly respond: (outcome: ApplyResult | KvError) => void;
    readonly reject: (reason: Error) => void;
  }[] = [];
  const ticks: (() => void)[] = [];
  const state = { stopping: false, done: false, isStored: false };
  const reads: ReadDone[] = [];
  const fatal: unknown[] = [];
  const attributes = MemberAttributesSet.create({ memberId: 1n, name: 'a', clientUrls: ['http://a'] });
  const done = publish({
    clock,
    attributes,
    leadership,
    features: {
      propose: (request) => new Promise((respond, reject) => proposed.push({ request, respond, reject })),
      requireBaselineVersion: () => raises.shift()?.promise ?? Promise.resolve(),
    },
    reads: { confirm: (read) => reads.push(read) },
    isStored: () => stored.shift() ?? state.isStored,
    timeoutMs,
    onTick: (listener) => ticks.push(listener),
    stopping: () => state.stopping,
    logger: silentLogger,
    onFatal: (error) => fatal.push(error),
  }).then(() => {
    state.done = true;
  });
  return { clock, leadership, proposed, reads, ticks, state, fatal, done };
}

/** Flushes pending promise callbacks. */
function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

test('resolves once the attributes are applied, and leaves no timer running', async () => {
  const { clock, leadership, proposed, done } = setUp();
  leadership.changed(2n);
  await settled();
  expect(proposed.map(({ request }) => request.memberAttributesSet?.name)).toEqual(['a']);
  proposed[0]!.respond(applied);
  await done;
  expect(clock.timerCount).toBe(0);
});

test('does not propose unchanged attributes, and resolves once the member has caught up', async () => {
  const { leadership, proposed, reads, state, done } = setUp({ stored: [true, true] });
  leadership.changed(2n);
  await settled();
  expect([reads.length, state.done]).toEqual([1, false]);
  reads[0]!(undefined);
  await done;
  expect(proposed).toHaveLength(0);
});

test('proposes the attributes if an unapplied entry changes them or the member cannot catch up', async () => {
  for (const [stored, error] of [
    [[true, false], undefined],
    [[true], new KvError('timeout')],
  ] as const) {
    const { leadership, proposed, reads, done } = setUp({ stored: [...stored] });
    leadership.changed(2n);
    await settled();
    expect(proposed).toHaveLength(0);
    reads[0]!(error);
    await settled();
    proposed[0]!.respond(applied);
    await done;
  }
});

test('proposes nothing until there is a leader', async () => {
  const { leadership, proposed } = setUp();
  await settled();
  expect(proposed).toHaveLength(0);
  leadership.changed(3n);
  await settled();
  expect(proposed).toHaveLength(1);
});

test('retries a proposal whose result was lost to a snapshot', async () => {
  const { clock, leadership, proposed, done } = setUp();
  leadership.changed(2n);
  await settled();
  clock.advance(1_000);
  await settled();
  expect(proposed).toHaveLength(2);
  proposed[1]!.respond(applied);
  await done;
});

test('retries a rejected proposal after a delay until the member stops', async () => {
  const { clock, leadership, proposed, state, done } = setUp();
  leadership.changed(2n);
  await settled();
  // A lagging member rejects proposals immediately, so retrying without a delay would starve its
  // catch-up.
  proposed[0]!.respond(new KvError('tooManyRequests'));
  await settled();
  expect(proposed).toHaveLength(1);
  clock.advance(100);
  await settled();
  expect(proposed).toHaveLength(2);
  state.stopping = true;
  proposed[1]!.respond(new KvError('stopped'));
  await settled();
  clock.advance(100);
  await done;
});

test('resolves only once the minimum version is raised, and retries that', async () => {
  const [rejected, accepted] = [new Deferred<void>(), new Deferred<void>()];
  const { clock, leadership, proposed, reads, state, done } = setUp({ raises: [rejected, accepted] });
  state.isStored = true;
  leadership.changed(2n);
  await settled();
  reads[0]!(undefined);
  await settled();
  rejected.reject(new KvError('leaderChanged'));
  await settled();
  clock.advance(100);
  await settled();
  reads[1]!(undefined);
  await settled();
  expect(state.done).toBe(false);
  accepted.resolve();
  await done;
  expect([proposed.length, clock.timerCount]).toEqual([0, 0]);
});

test('publishes the attributes again if a delayed proposal overwrites them, at most ten times', async () => {
  const { clock, leadership, proposed, ticks, state, done } = setUp();
  leadership.changed(2n);
  await settled();
  proposed[0]!.respond(applied);
  await done;
  const countAfter = async (seconds: number): Promise<number> => {
    for (let i = 0; i < seconds; i++) {
      clock.advance(1_000);
      for (const tick of ticks) tick();
      proposed.at(-1)!.respond(applied);
      await settled();
    }
    return proposed.length;
  };

  state.isStored = true;
  expect(await countAfter(5)).toBe(1);
  state.isStored = false;
  expect(await countAfter(1)).toBe(2);
  expect(proposed[1]!.request).toEqual(proposed[0]!.request);
  expect(await countAfter(20)).toBe(11);
});

test('passes a commit that fails during a later publication to onFatal', async () => {
  const { clock, leadership, proposed, ticks, fatal, done } = setUp();
  leadership.changed(2n);
  await settled();
  proposed[0]!.respond(applied);
  await done;
  clock.advance(10_000);
  for (const tick of ticks) tick();
  const full = new StorageError('backend', 'write', 'no space left on device');
  proposed[1]!.reject(full);
  await settled();
  expect(fatal).toEqual([full]);
});
