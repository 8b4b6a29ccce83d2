import { silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ClusterServer } from './cluster-server.ts';
import { epochMarker, servedMarker } from './epoch.ts';
import * as memberIds from './member-ids.ts';

test('a new member gets no ID whose removal would look like a forced recovery', () => {
  const ids = [epochMarker(9), servedMarker(9), 42n];
  const hash = vi.spyOn(memberIds, 'computeAddedMemberId').mockImplementation(() => ids.shift()!);
  onTestFinished(() => hash.mockRestore());
  const runtime = { clock: new ManualClock(), meter: silentMeter };
  const live = { state: { members: { has: () => false, wasRemoved: () => false } } };
  expect(new ClusterServer({ runtime, live } as never, undefined as never).newId(['http://a:2380'])).toBe(42n);
});
