/** Builds results for the tests in this folder. */
import type { Measurement, Origin } from './figures.ts';

export const origin: Origin = {
  commit: 'abcd1234',
  versions: { kvd: '1.2.3', etcd: '3.7.4', redis: '7.0.15', node: '24.0.0' },
  hardware: '2 cores',
};

export function measurement<Row = never>(fields: Partial<Measurement<Row>> = {}): Measurement<Row> {
  const attempt = { takenAt: '2026-01-02T03:04Z', durationSeconds: 60, othersShare: 0, probes: [] };
  return { origin, commands: [], ...attempt, discarded: [], rows: [], ...fields };
}
