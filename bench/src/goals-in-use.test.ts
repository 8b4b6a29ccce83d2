import { expect, test } from 'vitest';
import type { ClientRow } from './clients-report.ts';
import type { Figures } from './figures.ts';
import { goalsInUse } from './goals-in-use.ts';
import type { NetworkFigures, NetworkRow } from './network-report.ts';
import { summarizeNetwork } from './network-report.ts';
import type { Row } from './report.ts';
import type { Restart } from './restarts-report.ts';
import type { Kind } from './servers.ts';

const machine = { cpu: '', cores: 2, memoryBytes: 1, kernel: '', node: '', othersShare: 0 };
const bare: Figures = {
  takenAt: '',
  quick: false,
  machine,
  versions: {},
  load: [],
  fanOut: [],
  embedded: [],
  pauses: [],
};

function verdictOf(command: string, figures: Partial<Figures>): boolean | undefined {
  return goalsInUse({ ...bare, ...figures }).find((goal) => goal.command.includes(command))!.isMet;
}

const row = (throughputRatio: number): Row => ({
  members: 1,
  operation: 'put',
  callers: 100,
  over: 'leader',
  valueBytes: 256,
  watchers: 0,
  figures: {},
  throughputRatio,
  p99Ratio: 1,
});

test('with etcd’s client, the median counts and the worst', () => {
  const verdict = (...all: number[]): boolean | undefined => verdictOf('--client go', { goClient: all.map(row) });
  expect(verdict()).toBe(undefined);
  expect(verdict(1.5, 2, 2.5)).toBe(true);
  expect(verdict(1.4, 2, 2.5)).toBe(false);
  expect(verdict(1.5, 1.9, 2.5)).toBe(false);
});

test('on a network, a slow follower must not show in what etcd and kvd themselves take with quick ones', () => {
  const took = (p99Ms: number): NetworkFigures => ({ perSecond: 1, p50Ms: 1, p99Ms, maxMs: p99Ms });
  const scene = (name: string, etcd: number, kvd: number): NetworkRow => ({
    name,
    figures: { etcd: took(etcd), kvd: took(kvd) },
  });
  const verdict = (...network: NetworkRow[]): boolean | undefined => verdictOf('bench -- network', { network });
  expect(verdict()).toBe(undefined);
  expect(verdict(scene('quick', 2, 1), scene('slow', 2, 1))).toBe(true);
  expect(verdict(scene('quick', 2, 1), scene('slow', 2, 1.5))).toBe(false);
  expect(verdict(scene('quick', 2, 3), scene('slow', 4, 3))).toBe(false);
});

test('of several rounds on a network the median counts, for each server by itself', () => {
  const took = { perSecond: 1, p99Ms: 9, maxMs: 9 };
  const samples = [1, 5, 2].map((p50Ms) => ({ ...took, name: 'quick', kind: 'kvd' as const, p50Ms }));
  expect(summarizeNetwork([...samples, { ...took, name: 'quick', kind: 'etcd', p50Ms: 4 }])).toEqual([
    { name: 'quick', figures: { etcd: { ...took, p50Ms: 4 }, kvd: { ...took, p50Ms: 2 } } },
  ]);
});

test('with Node.js clients, many callers count by their rate and a lone one by its time', () => {
  const row = (client: 'etcd3' | 'quorate', callers: number, perSecond: number): ClientRow => {
    const p50Ms = 1_000 / perSecond;
    return { operation: 'put', client, callers, perSecond, p50Ms, p99Ms: p50Ms, cpuMicrosPerOperation: 1 };
  };
  const verdict = (lone: number, many: number): boolean | undefined =>
    verdictOf('bench -- clients', {
      clients: [row('etcd3', 1, 100), row('quorate', 1, lone), row('etcd3', 100, 100), row('quorate', 100, many)],
    });
  expect(verdictOf('bench -- clients', {})).toBe(undefined);
  expect(verdict(200, 500)).toBe(true);
  expect(verdict(190, 500)).toBe(false);
  expect(verdict(200, 490)).toBe(false);
});

test('after kills, the usual start counts and the longest gap', () => {
  const restart = (kind: Kind, healthyMs: number, longestGapMs: number): Restart => ({
    kind,
    victim: 'leader',
    healthyMs,
    longestGapMs,
  });
  const verdict = (...own: Restart[]): boolean | undefined =>
    verdictOf('restarts', { restarts: [restart('etcd', 900, 1_000), ...own] });
  expect(verdict()).toBe(undefined);
  expect(verdict(restart('kvd', 900, 10), restart('kvd', 500, 1_000), restart('kvd', 100, 10))).toBe(true);
  expect(verdict(restart('kvd', 510, 10))).toBe(false);
  expect(verdict(restart('kvd', 100, 10), restart('kvd', 100, 1_001))).toBe(false);
});
