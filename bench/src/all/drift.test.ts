import { expect, test } from 'vitest';
import { baselineOf, keepSteadier, stepsToRepeat } from './drift.ts';
import type { Figures, Measurement } from './figures.ts';
import type { Probe } from './probe.ts';
import { measurement } from './testing.ts';

const usual: Probe = { cpuMs: 40, syncMs: 0.5 };
const cpu = (factor: number): Probe => ({ ...usual, cpuMs: usual.cpuMs * factor });
const disk = (factor: number): Probe => ({ ...usual, syncMs: usual.syncMs * factor });

/** Returns a run in which all steps but `reads` ran at the usual speed. */
function runWith(reads: Measurement): Figures {
  const steady = measurement({ probes: [usual, usual] });
  return { callers: steady, memory: steady, reads } as Figures;
}

function attempt(minute: number, probe: Probe, rows: unknown[] = []): Measurement {
  return measurement({ takenAt: `2026-01-02T03:0${minute}Z`, probes: [probe, probe], rows });
}

test.each([
  ['a CPU that is uniformly slow', [cpu(1.4), cpu(1.4)]],
  ['a CPU that is uniformly fast', [cpu(0.7), cpu(0.7)]],
  ['a CPU that slows down during the step', [usual, cpu(2)]],
  ['a CPU that is first fast and then slow', [cpu(0.7), cpu(1.4)]],
  ['a disk that is uniformly slow', [disk(2.5), disk(2.5)]],
  ['a disk that is much slower before the step', [disk(5), usual]],
])('repeats only the step that had %s', (_, probes) => {
  expect(stepsToRepeat(runWith(measurement({ probes })), 1)).toEqual(['reads']);
});

test.each([
  ['a slightly slow CPU', [cpu(1.2), cpu(1.25)]],
  ['one slow CPU probe', [usual, cpu(1.6)]],
  ['a noisy disk', [disk(0.6), disk(1.9)]],
  ['one slow disk probe', [usual, disk(3.5)]],
])('tolerates %s', (_, probes) => {
  expect(stepsToRepeat(runWith(measurement({ probes })), 1)).toEqual([]);
});

test('repeats a step during which other processes used the CPU', () => {
  expect(stepsToRepeat(runWith(measurement({ probes: [usual, usual], othersShare: 0.2 })), 1)).toEqual(['reads']);
});

test('stops repeating a step that keeps drifting, and records every attempt', () => {
  const once = keepSteadier(attempt(1, cpu(3)), attempt(2, cpu(2)), usual);
  const twice = keepSteadier(once, attempt(3, cpu(4)), usual);
  expect([once, twice].map((step) => stepsToRepeat(runWith(step), 2))).toEqual([['reads'], []]);
  expect(twice.probes).toEqual([cpu(2), cpu(2)]);
  expect(twice.discarded.map(({ probes }) => probes[0])).toEqual([cpu(3), cpu(4)]);
});

test('keeps the steadier attempt, even if its results are worse', () => {
  const [steady, fast] = [attempt(1, usual, [{ perSecond: 100 }]), attempt(2, cpu(0.5), [{ perSecond: 200 }])];
  expect(keepSteadier(fast, steady, usual).rows).toEqual([{ perSecond: 100 }]);
  expect(keepSteadier(steady, fast, usual).rows).toEqual([{ perSecond: 100 }]);
});

test('prefers a drifted attempt on an idle host to one on a busy host', () => {
  const busy = { ...attempt(2, usual), othersShare: 0.2 };
  expect(keepSteadier(attempt(1, cpu(2)), busy, usual).othersShare).toBe(0);
});

test('takes the baseline from first attempts, whichever attempt was kept', () => {
  const reads = keepSteadier(attempt(1, cpu(2)), attempt(2, cpu(1.1)), usual);
  expect(baselineOf({ reads } as Figures)).toEqual(cpu(2));
});
