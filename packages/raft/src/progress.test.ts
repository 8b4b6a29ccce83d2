import { expect, test } from 'vitest';
import { Inflights } from './inflights.ts';
import { Progress, ProgressState } from './progress.ts';

function progress(fields: { match?: number; next?: number; window?: number } = {}): Progress {
  const { match = 3, next = 6, window = 4 } = fields;
  const inflights = new Inflights({ countMax: window, bytesMax: Number.POSITIVE_INFINITY });
  return new Progress({ match, next, learner: false, recentActive: true, inflights });
}

function replicating(fields: { match?: number; window?: number } = {}): Progress {
  const made = progress(fields);
  made.becomeReplicate();
  return made;
}

test('a probe, even an empty one, pauses replication until its response arrives', () => {
  for (const count of [0, 2]) {
    const made = progress();
    made.sentEntries(count, 10 * count);
    expect([made.next, made.paused]).toEqual([6, true]);
    made.maybeUpdate(4);
    expect(made.paused).toBe(false);
  }
});

test('only the first probe carries entries until it is lost or rejected', () => {
  const made = progress({ match: 0, next: 10 });
  expect(made.canSendEntries).toBe(true);
  made.sentEntries(5, 50);
  made.startHeartbeatInterval();
  expect([made.takeRetry(), made.canSendEntries]).toEqual([true, false]);
  made.sentEntries(0, 0);
  expect(made.paused).toBe(true);
  made.lostInFlight();
  expect([made.canSendEntries, made.paused]).toEqual([true, true]);
  made.sentEntries(5, 50);
  made.maybeDecreaseTo(9, 6);
  expect([made.canSendEntries, made.paused]).toEqual([true, false]);
});

test('retries an unacknowledged append once per heartbeat interval', () => {
  const made = progress();
  made.sentEntries(2, 10);
  expect(made.takeRetry()).toBe(false);
  made.startHeartbeatInterval();
  expect([made.takeRetry(), made.takeRetry()]).toEqual([true, false]);
});

test('pipelines appends until the window is full and resumes when a response frees a slot', () => {
  const made = replicating({ window: 2 });
  made.sentEntries(3, 30);
  expect([made.next, made.paused]).toEqual([7, false]);
  made.sentEntries(1, 10);
  expect([made.next, made.paused]).toEqual([8, true]);
  made.inflights.freeTo(6);
  expect(made.maybeUpdate(6)).toBe(true);
  expect([made.match, made.next, made.paused]).toEqual([6, 8, false]);
});

test('ignores a stale response', () => {
  const made = replicating({ match: 5 });
  expect(made.maybeUpdate(5)).toBe(false);
  expect(made.maybeUpdate(4)).toBe(false);
  expect(made.match).toBe(5);
});

test('a response beyond the last sent index advances next', () => {
  const made = replicating();
  expect(made.maybeUpdate(20)).toBe(true);
  expect([made.match, made.next]).toEqual([20, 21]);
});

test('a rejection in replicate state resets next to match + 1 unless it is stale', () => {
  const made = replicating({ match: 5 });
  made.sentEntries(3, 0);
  expect(made.maybeDecreaseTo(5, 0)).toBe(false);
  expect(made.next).toBe(9);
  expect(made.maybeDecreaseTo(8, 2)).toBe(true);
  expect(made.next).toBe(6);
});

test('a rejected probe moves next to the hint, but never below match + 1', () => {
  const made = progress({ match: 3, next: 10 });
  expect(made.maybeDecreaseTo(7, 5)).toBe(false);
  expect(made.maybeDecreaseTo(9, 6)).toBe(true);
  expect(made.next).toBe(7);
  expect(made.maybeDecreaseTo(6, 0)).toBe(true);
  expect(made.next).toBe(4);
});

test('a rejected probe decreases next even when the hint is higher', () => {
  const made = progress({ match: 0, next: 10 });
  expect(made.maybeDecreaseTo(9, 50)).toBe(true);
  expect(made.next).toBe(9);
});

test('ignores a rejection while a snapshot is in flight', () => {
  const made = progress();
  made.becomeSnapshot(20);
  expect(made.maybeDecreaseTo(20, 1)).toBe(false);
  expect([made.next, made.pendingSnapshot]).toEqual([21, 20]);
});

test('probes after the snapshot index on success and after match on failure', () => {
  const delivered = progress();
  delivered.becomeSnapshot(20);
  expect(delivered.paused).toBe(true);
  delivered.becomeProbe();
  expect([delivered.state, delivered.next, delivered.pendingSnapshot]).toEqual([ProgressState.probe, 21, 0]);
  const failed = progress();
  failed.becomeSnapshot(20);
  failed.pendingSnapshot = 0;
  failed.becomeProbe();
  expect(failed.next).toBe(4);
});

test('probes after match when match is beyond the snapshot', () => {
  const made = progress();
  made.becomeSnapshot(20);
  made.maybeUpdate(30);
  made.becomeProbe();
  expect(made.next).toBe(31);
});

test('a state change clears the in-flight window', () => {
  const made = replicating({ window: 1 });
  made.sentEntries(1, 5);
  expect(made.paused).toBe(true);
  made.becomeProbe();
  expect([made.inflights.count, made.paused]).toEqual([0, false]);
});

test('sending entries in snapshot state violates an invariant', () => {
  const made = progress();
  made.becomeSnapshot(20);
  expect(() => made.sentEntries(1, 1)).toThrow('in snapshot state');
});

test('sends a commit index only if it can advance the follower’s', () => {
  const made = replicating({ match: 5 });
  made.sentEntries(5, 0);
  made.sentCommit(5);
  expect(made.canBumpCommit(8)).toBe(true);
  made.sentCommit(8);
  expect(made.canBumpCommit(8)).toBe(false);
  made.sentCommit(10);
  // No entry beyond 10 is in flight, so the follower cannot commit more.
  expect(made.canBumpCommit(12)).toBe(false);
  // Back in probe state, the sent commit index is presumed lost.
  made.becomeProbe();
  made.maybeUpdate(10);
  expect(made.canBumpCommit(12)).toBe(true);
});

test('a clone is independent except for the shared in-flight window', () => {
  const made = replicating();
  const copy = made.clone();
  copy.learner = true;
  copy.match = 99;
  expect([made.learner, made.match]).toEqual([false, 3]);
  expect(copy.view()).toMatchObject({ state: ProgressState.replicate, next: 4, learner: true });
  expect(copy.inflights).toBe(made.inflights);
});
