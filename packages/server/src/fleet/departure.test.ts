import { FleetStatusResponse, PeerSeatResponse } from '@quorate/proto';
import { expect, test } from 'vitest';
import { Departure } from './departure.ts';

test.for([
  { spares: 1, handover: false, hasAllReports: true, givesUp: false },
  { spares: 0, handover: true, hasAllReports: true, givesUp: false },
  { spares: 0, handover: false, hasAllReports: false, givesUp: false },
  { spares: 0, handover: false, hasAllReports: true, givesUp: true },
])('a voter that does not wait for a spare gives up only if it has no successor: %j', async (state) => {
  const { spares, handover, hasAllReports, givesUp } = state;
  const departure = new Departure();
  const finished: string[] = [];
  departure.begin();
  for (const mode of ['leave', 'leaveIfSpare'] as const) void departure.finished(mode).then(() => finished.push(mode));

  const status = FleetStatusResponse.create({ spares, handover });
  departure.update(PeerSeatResponse.create({ status, hasAllReports }), true);
  await new Promise(setImmediate);

  expect(finished).toEqual(givesUp ? ['leaveIfSpare'] : []);
});
