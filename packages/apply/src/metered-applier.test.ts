import { type Clock, type Meter, silentMeter } from '@quorate/base';
import { InternalRaftRequest, KvError } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { Applier } from './applier.ts';
import { MeteredApplier } from './metered-applier.ts';
import { del, put } from './testing/requests.ts';
import { TestStateMachine } from './testing/test-state-machine.ts';

test('records durations by operation and success, creating series lazily', async () => {
  const observed: string[] = [];
  const made: string[] = [];
  const meter: Meter = {
    ...silentMeter,
    histogram: ({ name, labels = {} }) => {
      const series = `${labels['op']} ${labels['success']}`;
      if (name === 'etcd_server_apply_duration_seconds') made.push(series);
      return { observe: () => observed.push(series) };
    },
  };
  const machine = await TestStateMachine.open({ meter });
  expect(made).toEqual([]);
  machine.do({ put: put('a') });
  machine.do({ put: put('b') });
  machine.do({ deleteRange: del('a') });
  expect(machine.propose({ put: put('') })).toBeInstanceOf(KvError);
  machine.do({ leaseGrant: { id: 7n, ttl: 60 } });
  expect(observed).toEqual(['Put true', 'Put true', 'DeleteRange true', 'Put false', 'LeaseGrant true']);
  expect(made).toEqual(['Put true', 'DeleteRange true', 'Put false', 'LeaseGrant true']);
});

test('times a request from the end of the previous one or the start of its batch', () => {
  const seconds: number[] = [];
  const meter: Meter = { ...silentMeter, histogram: () => ({ observe: (value) => void seconds.push(value) }) };
  let nowMs = 1_000;
  const clock = { nowMs: () => nowMs } as Clock;
  const inner: Applier = {
    apply: () => {
      nowMs += 2;
      return { op: 'done', revision: 1 };
    },
  };
  const metered = new MeteredApplier(inner, clock, meter);
  nowMs += 5_000;
  metered.begin();
  for (let i = 0; i < 2; i++) metered.apply(InternalRaftRequest.create({ put: put('a') }), 0);
  expect(seconds).toEqual([0.002, 0.002]);
});
