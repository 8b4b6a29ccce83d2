/** Fleets that must keep their quorum: across zones, and while a voter leaves. */
import { setTimeout as sleep } from 'node:timers/promises';
import { open } from 'quorate';
import { expect, test, vi } from 'vitest';
import { runKvctl } from '../../support/cli/kvctl.ts';
import { eventually, Fleet, silent } from '../../support/fleet/fleet.ts';
import { freePorts } from '../../support/ports.ts';

const leaveIfSpare = { waitForSpare: false, timeoutMs: eventually.timeout };

test('a seat moves to a new zone, and the status, kvctl and the metrics say so', async () => {
  const [metricsPort, ...ports] = await freePorts(5);
  const fleet = new Fleet(ports, { voters: 3, voterGraceMs: 2_000 });
  const options = { shared: true, listenMetricsUrls: [`http://127.0.0.1:${metricsPort}`] };
  const [, , db] = await Promise.all([
    fleet.start(0, { cluster: { zone: 'a' } }),
    fleet.start(1, { cluster: { zone: 'a' } }),
    fleet.start(2, { cluster: { zone: 'b' }, ...options }),
  ]);
  const expectReports = (zones: number, canLoseZone: boolean, advice: string): Promise<void> =>
    vi.waitFor(async () => {
      expect(await db.cluster.fleetStatus()).toMatchObject({ zones, canLoseZone, canLoseVoter: true });
      expect(await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text()).toMatch(
        new RegExp(`^quorate_fleet_zones ${zones}$.*^quorate_fleet_can_lose_zone ${Number(canLoseZone)}$`, 'ms'),
      );
      const { stdout } = await runKvctl(['--data-dir', fleet.dataDir(2), 'fleet', 'status']);
      expect(stdout).toContain(`\nvoters running in ${zones} zones: ${advice}\n`);
      expect(stdout).toContain(`${fleet.urls[2]}, b\n`);
    }, eventually);
  await expectReports(2, false, 'do not stop a zone');

  await fleet.start(3, { cluster: { zone: 'c' } });
  await expectReports(3, true, 'one zone may be stopped');

  await Promise.all([fleet.stop(0), fleet.stop(1)]);
  await db.text.put('order', 'paid', { timeoutMs: eventually.timeout });
});

test('rejects a zone that cannot apply', async () => {
  const settings = { inMemory: true, logger: silent, zone: 'a' } as const;
  await expect(open(settings)).rejects.toThrow('open has no option "zone"; it belongs in cluster');
  const ports = await freePorts(1);
  const cluster = { members: { default: `http://127.0.0.1:${ports[0]}` }, zone: 'a' };
  await expect(open({ inMemory: true, cluster })).rejects.toThrow('cluster.zone requires cluster.voters');
  const fleet = new Fleet(ports, { voters: 1, zone: 7 as never });
  await expect(fleet.start(0)).rejects.toThrow('cluster.zone must be a string');
});

test('leave() waits while its exit would cost the quorum, but not in a shutdown of the whole fleet', async () => {
  const fleet = new Fleet(await freePorts(3), { voters: 3 });
  const options = { shared: true, cluster: { join: fleet.urls } };
  const [first] = await Promise.all([0, 1, 2].map((i) => fleet.start(i, options)));
  await fleet.replicas.get(1)!.leave(leaveIfSpare);
  await fleet.stop(1);

  await using other = await fleet.openHandle(2, options);
  const leaving = other.leave(leaveIfSpare).then(() => 'resolved');
  // The wait ends with the timeout, and not in an error.
  await other.leave({ waitForSpare: false, timeoutMs: 6_000 });
  expect(await Promise.race([leaving, sleep(0, 'waiting')])).toBe('waiting');
  await first!.text.put('order', 'paid');
  await fleet.start(1, options);
  await leaving;

  await other.close();
  const shutDown = (i: number): Promise<void> =>
    fleet.replicas
      .get(i)!
      .leave({ waitForSpare: false, timeoutMs: 3_600_000 })
      .then(() => fleet.stop(i));
  await Promise.all([0, 1, 2].map(shutDown));
});
