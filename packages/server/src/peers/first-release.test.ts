import { ManualClock } from '@quorate/base/testing';
import { type Batch, Hello, Status } from '@quorate/proto';
import { type ServerStream, StatusError } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { DeferredRejections, noteFor } from './first-release.ts';

test("fails a rejected member's stream with the reason after a delay, unless it closes first", () => {
  const clock = new ManualClock();
  const dismissals = new DeferredRejections(clock);
  const reasons: unknown[] = [];
  const stream = (): ServerStream<Batch> => ({ fail: (error: unknown) => reasons.push(error) }) as never;
  const reason = new StatusError(Status.FAILED_PRECONDITION, 'the cluster needs kvd 0.2.0');
  const gone = stream();
  for (const one of [stream(), gone, stream()]) dismissals.add(one, reason);
  dismissals.delete(gone);
  clock.advance(9_999);
  expect(reasons).toEqual([]);
  clock.advance(1);
  expect(reasons).toEqual([reason, reason]);
  dismissals.add(stream(), reason);
  dismissals.stop();
  clock.advance(60_000);
  expect(reasons).toHaveLength(2);
});

test('adds the required version to the member list only for 0.1.0 members', () => {
  expect(noteFor(undefined, '0.2.0')).toMatchObject([
    { name: 'this cluster needs kvd 0.2.0 or later, upgrade this member' },
  ]);
  expect(noteFor(Hello.create(), '0.2.0')).toHaveLength(1);
  expect(noteFor(Hello.create({ program: '0.1.1' }), '0.2.0')).toEqual([]);
  expect(noteFor(undefined, '0.1.0')).toEqual([]);
});
