/**
 * Restarts a follower 50 times and pauses the leader 20 times, under steady load on two busy CPUs,
 * with etcd undergoing the same faults concurrently. Reports catch-up bytes, elections, memory and
 * time to healthy.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { scaled } from '@quorate/base/testing';
import { afterEach, expect, test } from 'vitest';
import {
  type AnyMember,
  type Away,
  awayAndBack,
  etcdMember,
  kvdMember,
  ReadersAndWriters,
  type Return,
} from '../support/cluster/returning-member.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../support/servers/etcd-process.ts';
import { KvdCluster } from '../support/servers/kvd-process.ts';
import { quantile } from '../support/workloads/open-load.ts';

const [restarts, pauses] = [scaled(50), scaled(20)];
const busyCpus = 2;
/** Writes made while a member is down, about four seconds' worth. */
const missedWrites = 1_200;
/** Warm-up writes, about two minutes' worth, after which memory is stable. */
const firstWrites = 36_000;

const open: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of open.splice(0).reverse()) await close();
});

test(`${restarts} follower restarts and ${pauses} leader pauses`, {
  ...needsEtcd,
  timeout: 7_200_000,
}, async () => {
  for (let i = 0; i < busyCpus; i++) keepBusy();
  // This variable makes Node.js parse all root certificates at startup, which costs 40 ms that etcd
  // does not pay.
  delete process.env['NODE_EXTRA_CA_CERTS'];
  const kvd = await KvdCluster.start(3);
  open.push(() => kvd.close());
  const etcds = await EtcdProcess.startCluster(3, installedEtcds().at(-1)!);
  open.push(() => {
    for (const member of etcds) member.stop();
  });
  const sides = [kvd.members.map(kvdMember), etcds.map(etcdMember)].map(underLoad);
  const memory = new MemoryWatch(() => kvd.members.map(({ pid }) => pid));
  open.push(() => memory.stop());
  await Promise.all(sides.map(({ load }) => load.more(firstWrites)));
  const returns: Record<Away['fault'], Return[][]> = { restart: [], pause: [] };
  for (const fault of faults()) {
    memory.isUsual = false;
    const both = await Promise.all(
      sides.map(({ members, load }) => awayAndBack(members, load, { fault, writes: missedWrites })),
    );
    memory.isUsual = true;
    returns[fault].push(both);
    console.log(fault, returns[fault].length, JSON.stringify(both), memory.growth.toFixed(2));
    await Promise.all(sides.map(({ load }) => load.more(300)));
  }
  const lines = linesOf(returns, memory.growth);
  console.table(Object.fromEntries(lines.map(({ name, ...line }) => [name, line])));
  expect(lines.filter(({ holds }) => !holds).map(({ name }) => name)).toEqual([]);
});

/** Alternates restarts and pauses. */
function faults(): Away['fault'][] {
  const all = [
    ...Array.from({ length: restarts! }, (_, i) => ({ at: i / restarts!, fault: 'restart' as const })),
    ...Array.from({ length: pauses! }, (_, i) => ({ at: (i + 0.5) / pauses!, fault: 'pause' as const })),
  ];
  return all.sort((a, b) => a.at - b.at).map(({ fault }) => fault);
}

function keepBusy(): void {
  const program: ChildProcess = spawn(process.execPath, ['-e', 'for (;;);'], { stdio: 'ignore' });
  open.push(() => program.kill('SIGKILL'));
}

function underLoad(members: readonly AnyMember[]): { members: readonly AnyMember[]; load: ReadersAndWriters } {
  const load = new ReadersAndWriters(members);
  open.push(() => load.stop());
  return { members, load };
}

/** Compares each member's memory during faults with its peak at other times. */
class MemoryWatch {
  isUsual = true;
  /** The highest ratio of memory during a fault to the usual peak. */
  growth = 0;
  readonly #usualBytes: number[] = [];
  readonly #timer: ReturnType<typeof setInterval>;

  constructor(pids: () => readonly (number | undefined)[]) {
    this.#timer = setInterval(() => {
      for (const [at, pid] of pids().entries()) this.#look(at, pid);
    }, 250);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #look(at: number, pid: number | undefined): void {
    const bytes = pid === undefined ? 0 : anonymousBytes(pid);
    if (this.isUsual) this.#usualBytes[at] = Math.max(this.#usualBytes[at] ?? 0, bytes);
    else this.growth = Math.max(this.growth, bytes / this.#usualBytes[at]!);
  }
}

/** 0 if the process has just exited. */
function anonymousBytes(pid: number): number {
  try {
    return Number(/^RssAnon:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) * 1024;
  } catch {
    return 0;
  }
}

interface Line {
  readonly name: string;
  readonly kvd: string;
  readonly etcd: string;
  readonly limit: string;
  readonly holds: boolean;
}

function medianOf(values: readonly number[]): number {
  return quantile(
    values.toSorted((a, b) => a - b),
    0.5,
  );
}

function linesOf(returns: Record<Away['fault'], Return[][]>, memoryGrowth: number): Line[] {
  const line = (name: string, [kvd, etcd]: readonly (number | undefined)[], limit: number | undefined): Line => {
    const text = (value: number | undefined): string => value?.toFixed(2) ?? '';
    return { name, kvd: text(kvd), etcd: text(etcd), limit: text(limit), holds: limit === undefined || kvd! <= limit };
  };
  const ofFault = (fault: Away['fault'], elections: number, limitS?: (etcdS: number) => number): Line[] => {
    const bySide = (read: (one: Return) => number): number[][] =>
      [0, 1].map((side) => returns[fault].map((both) => read(both[side]!)));
    const most = (read: (one: Return) => number): number[] => bySide(read).map((all) => Math.max(...all));
    const healthyS = bySide((one) => one.healthyS).map(medianOf);
    return [
      line(
        `${fault}: bytes sent by bytes missed, most`,
        most(({ sentShare }) => sentShare),
        2,
      ),
      line(
        `${fault}: elections, most`,
        most((one) => one.elections),
        elections,
      ),
      line(`${fault}: seconds until healthy, median`, healthyS, limitS?.(healthyS[1]!)),
    ];
  };
  return [
    // A restart's duration measures startup speed, so it is only reported.
    ...ofFault('restart', 0),
    ...ofFault('pause', 1, (etcdS) => etcdS),
    line('memory by usual memory, most', [memoryGrowth], 1.5),
  ];
}
