import { Status } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { LeaseLostError } from '../common/errors.ts';
import { type Fault, MiniCluster } from '../testing/mini-cluster.ts';
import { Session, SessionClosedError } from './session.ts';

function setup() {
  const cluster = new MiniCluster();
  return { cluster, clock: cluster.clock, client: cluster.client() };
}

describe('Session', () => {
  test('keeps its lease alive until it is closed', async () => {
    const { cluster, clock, client } = setup();
    const session = await Session.open(client, { ttl: 6 });
    expect(cluster.leases.get(session.lease)).toBe(6);
    expect(session.isAlive).toBe(true);
    await clock.run(60_000);
    expect(session.isAlive).toBe(true);
    await session.close();
    expect(cluster.leases.size).toBe(0);
    expect(session.isAlive).toBe(false);
    expect(session.done.reason).toBeInstanceOf(SessionClosedError);
    client.close();
    await clock.run(1);
    expect(clock.timerCount).toBe(0);
  });

  test('ends when its lease is lost', async () => {
    const { cluster, clock, client } = setup();
    const session = await Session.open(client, { ttl: 6 });
    cluster.endLease(session.lease);
    await clock.run(2_000);
    expect(session.done.reason).toEqual(new LeaseLostError(session.lease, 'gone'));
    expect(session.isAlive).toBe(false);
  });

  test('ends when no member responds within the TTL after the grant was sent', async () => {
    const { cluster, clock, client } = setup();
    cluster.network.serveStream = () => {};
    const session = await Session.open(client, { ttl: 6 });
    await clock.run(5_999);
    expect(session.isAlive).toBe(true);
    await clock.run(1);
    expect(session.done.reason).toEqual(new LeaseLostError(session.lease, 'expired'));
  });

  test('can adopt an existing lease', async () => {
    const { clock, client } = setup();
    const { id } = await client.lease.grant(6);
    const session = await Session.open(client, { lease: id });
    expect(session.lease).toBe(id);
    expect(session.isAlive).toBe(true);
    await expect(Session.open(client, { lease: 99n })).rejects.toMatchObject({ code: 'leaseNotFound' });
    session.orphan();
    await clock.run(10_000);
    expect(session.isAlive).toBe(false);
    expect((await client.lease.timeToLive(id)).ttl).toBe(6);
  });

  test('close succeeds twice, after the lease has expired, and when the response is lost', async () => {
    const { cluster, clock, client } = setup();
    const session = await Session.open(client);
    const faults: Fault[] = ['after'];
    cluster.fault = () => faults.pop() ?? 'none';
    expect(await clock.outcome(session.close())).toMatchObject({ status: 'fulfilled' });
    expect(await clock.outcome(session.close())).toMatchObject({ status: 'fulfilled' });
    expect(cluster.leases.size).toBe(0);
    for (const endpoint of client.endpoints) cluster.network.behavior.set(endpoint, 'refused');
    expect(await clock.outcome(session.close({ timeoutMs: 100 }))).toMatchObject({ status: 'rejected' });
  });

  test('close honors the timeout of the client, or 15 seconds by default', async () => {
    const { cluster, clock } = setup();
    for (const [options, tookMs] of [
      // This includes the time that the client spends diagnosing the timeout.
      [{ timeoutMs: 500 }, 550],
      [{}, 15_250],
    ] as const) {
      const client = cluster.client(options);
      const session = await Session.open(client);
      for (const endpoint of client.endpoints) cluster.network.behavior.set(endpoint, 'frozen');
      const beganMs = clock.nowMs();
      expect(await clock.outcome(session.close())).toMatchObject({ reason: { status: Status.DEADLINE_EXCEEDED } });
      expect(clock.nowMs() - beganMs).toBe(tookMs);
      for (const endpoint of client.endpoints) cluster.network.behavior.set(endpoint, 'serves');
    }
  });

  test('grants only one lease when the response is lost or late', async () => {
    const { cluster, clock, client } = setup();
    const faults: Fault[] = ['after', 'before'];
    cluster.fault = () => faults.pop() ?? 'none';
    const opened = await clock.outcome(Session.open(client, { ttl: 6 }));
    expect(opened.status).toBe('fulfilled');
    expect(cluster.leases.size).toBe(1);
    cluster.beforeCall = () => clock.skip(7_000);
    const late = await clock.outcome(Session.open(client, { ttl: 6 }));
    expect(late.status === 'fulfilled' && late.value.isAlive).toBe(true);
    expect(cluster.leases.size).toBe(2);
  });
});
