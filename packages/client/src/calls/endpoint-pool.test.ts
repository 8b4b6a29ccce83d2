import type { Logger } from '@quorate/base';
import { leaseService, RangeResponse, ResponseHeader, Status } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { deadlineError } from '../common/errors.ts';
import { fakeClient, rejection } from '../testing/fake-client.ts';

const encodedRange = RangeResponse.encode(RangeResponse.create({ header: ResponseHeader.create({ revision: 7 }) }));

describe('an unresponsive endpoint', () => {
  function frozen() {
    const world = fakeClient(['a:1', 'b:1'], { dialTimeoutMs: 2_000 });
    for (const endpoint of ['a:1', 'b:1']) world.network.behavior.set(endpoint, encodedRange);
    const read = (timeoutMs: number) => world.clock.outcome(world.client.kv.get('k', {}, { timeoutMs }));
    return { ...world, read };
  }

  test('gets no calls after one timeout, until it responds again', async () => {
    const { clock, network, read, at } = frozen();
    for (let i = 0; i < 2; i += 1) await read(1_000);
    network.behavior.set('a:1', 'frozen');
    const outcomes = [];
    for (let i = 0; i < 100; i += 1) {
      outcomes.push((await read(1_000)).status);
      clock.skip(200);
    }
    expect(outcomes.filter((status) => status === 'rejected')).toHaveLength(1);
    network.behavior.set('a:1', encodedRange);
    await clock.run(4_000);
    const before = at().length;
    for (let i = 0; i < 4; i += 1) await read(1_000);
    expect(at().slice(before)).toContain('a:1');
  });

  test('is also detected by calls without a timeout', async () => {
    const { clock, network, client, read, at } = frozen();
    for (let i = 0; i < 2; i += 1) await read(1_000);
    network.behavior.set('a:1', 'frozen');
    void client.kv.get('k');
    clock.skip(2_001);
    const before = at().length;
    for (let i = 0; i < 10; i += 1) await clock.outcome(client.kv.get('k'));
    expect(at().slice(before)).toEqual(Array.from({ length: 10 }, () => 'b:1'));
  });

  test('has its streams interrupted so that they resume elsewhere', async () => {
    const { clock, network, client, read } = frozen();
    const stream = await client.bidiStream(leaseService.methods.leaseKeepAlive);
    expect(stream.endpoint).toBe('a:1');
    const next = stream.responses.next();
    await read(1_000);
    network.behavior.set('a:1', 'frozen');
    await read(1_000);
    expect(await rejection(clock, next)).toMatchObject({ status: Status.UNAVAILABLE, endpoint: 'a:1' });
    expect(network.openStreams.size).toBe(0);
  });
});

test('a closed client does not reconnect when a call times out', async () => {
  const { clock, network, client } = fakeClient(['a:1', 'b:1']);
  for (const endpoint of ['a:1', 'b:1']) network.behavior.set(endpoint, 'serves');
  for (let i = 0; i < 2; i += 1) await clock.outcome(client.kv.get('k'));
  const stream = await client.bidiStream(leaseService.methods.leaseKeepAlive);
  for (const endpoint of ['a:1', 'b:1']) network.behavior.set(endpoint, 'frozen');
  const late = rejection(clock, client.kv.get('k', {}, { timeoutMs: 1_000 }));
  client.close();
  expect(await late).toMatchObject({ status: Status.DEADLINE_EXCEEDED });
  stream.cancel(deadlineError({ endpoint: stream.endpoint, sent: true }));
  expect(network.dialed).toHaveLength(2);
  expect(network.closed).toHaveLength(2);
});

test('logs an outage of all endpoints once, with the reason', async () => {
  const warnings: unknown[] = [];
  const silent = (): void => {};
  const logger: Logger = {
    debug: silent,
    info: silent,
    warn: (...told) => warnings.push(told),
    error: silent,
    with: () => logger,
  };
  const { clock, client } = fakeClient(['a:1', 'b:1'], { logger });
  await rejection(clock, client.kv.get('k'));
  expect(warnings).toEqual([
    ['no endpoint is reachable', { endpoint: expect.any(String), error: expect.stringContaining('ECONNREFUSED') }],
  ]);
});
