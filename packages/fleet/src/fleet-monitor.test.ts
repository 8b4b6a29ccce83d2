import { silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { FleetStatusResponse, PeerSeatResponse } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { FleetMonitor } from './fleet-monitor.ts';

test.for([
  { seats: 3, zones: 2, canLoseZone: false, warnings: 1 },
  { seats: 3, zones: 3, canLoseZone: true, warnings: 0 },
  { seats: 3, zones: 0, canLoseZone: false, warnings: 0 },
  { seats: 1, zones: 1, canLoseZone: false, warnings: 0 },
])('warns after ten minutes if a fleet with zones cannot lose one: %j', ({ warnings, ...status }) => {
  const [clock, warn] = [new ManualClock(), vi.fn()];
  const settings = { voters: status.seats, graceMs: 60_000 };
  const monitor = new FleetMonitor(
    { clock, meter: silentMeter, settings, notices: { ...silentLogger, warn } },
    { hasSeat: () => true, secondCluster: () => undefined },
  );
  const warningsAfter = (ms: number): number => {
    clock.advance(ms);
    monitor.update(PeerSeatResponse.create({ status: FleetStatusResponse.create(status) }));
    return warn.mock.calls.length;
  };
  expect([0, 599_000, 1_000, 1_000].map(warningsAfter)).toEqual([0, 0, warnings, warnings]);
});

test('exports its own target number of voters while there is no leader', () => {
  const observedGauge = vi.fn();
  const options = { clock: new ManualClock(), settings: { voters: 3, graceMs: 60_000 }, notices: silentLogger };
  const monitor = new FleetMonitor(
    { ...options, meter: { ...silentMeter, observedGauge } },
    { hasSeat: () => true, secondCluster: () => undefined },
  );
  const [, seats] = observedGauge.mock.calls.find(([{ name }]) => name === 'quorate_fleet_seats')!;
  monitor.update(PeerSeatResponse.create({ status: FleetStatusResponse.create({ seats: 5 }) }));
  expect(seats()).toBe(5);
  monitor.update(undefined);
  expect(seats()).toBe(3);
});
