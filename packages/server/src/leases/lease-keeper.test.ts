import { MemoryBackendFactory } from '@quorate/backend';
import { type LeaseId, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Lessor } from '@quorate/lease';
import { KvError } from '@quorate/proto';
import { expect, test } from 'vitest';
import { memberDefaults, requestTimeoutMs } from '../config.ts';
import type { ReadDone } from '../consensus/read-index.ts';
import { RequestTimeout } from '../consensus/request-timeout.ts';
import { LeaseKeeper, type LeaseKeeperOptions } from './lease-keeper.ts';

test('times out the renewal of an expired lease whose revocation never commits, despite rounding', async () => {
  const timeoutMs = requestTimeoutMs(memberDefaults);
  const startMs = 3_000.3;
  expect(startMs + timeoutMs - startMs).toBeLessThan(timeoutMs);

  const clock = new ManualClock(0);
  const backend = await new MemoryBackendFactory().forProcess({}).open('db');
  const leases = Lessor.open({ backend, clock, meter: silentMeter });
  const id = 1n as LeaseId;
  leases.grant(id, 2);
  let elect = (): void => {};
  const keeper = new LeaseKeeper({
    config: memberDefaults,
    runtime: { clock, logger: silentLogger, meter: silentMeter },
    consensus: {
      leadership: {
        isLeader: true,
        onChange: (listener: () => void) => (elect = listener),
        timeoutError: () => new KvError('timeout'),
      },
      timeout: new RequestTimeout(clock, timeoutMs, Number.POSITIVE_INFINITY),
      rawNode: { term: 1, lastIndex: 1 },
      reads: { confirm: (done: ReadDone) => done(undefined) },
      proposals: { propose: () => {} },
    },
    access: { callerOf: () => undefined },
    state: () => ({ leases, applyLoop: { appliedIndex: 1 } }),
  } as unknown as LeaseKeeperOptions);
  elect();
  clock.advance(startMs);

  const renewal = keeper.query({ id, renew: true, keys: false });
  await expect(clock.settle(renewal)).rejects.toMatchObject({ code: 'timeout' });
  expect(clock.nowMs()).toBe(startMs + timeoutMs);
});
