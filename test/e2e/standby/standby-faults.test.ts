/**
 * Injects faults one at a time into a group of three runners on a three-member cluster of kvd or
 * etcd. Two programs must never run concurrently, and failover must happen in time.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs, scaled } from '@quorate/base/testing';
import { Client, StandbyAdmin } from 'quorate/client';
import { describe, expect, test } from 'vitest';
import { leaderOf } from '../../support/cluster/storm.ts';
import { CuttableProxy } from '../../support/network/cuttable-proxy.ts';
import { EtcdProcess, installedEtcds } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';
import { ownersIn, type ProgramStart, RunnerProcess, startsIn, uptime } from '../../support/standby/standby-runners.ts';

/** Number of faults to inject, cycling through the kinds. */
const rounds = scaled(9);
const isLong = rounds > 9;
/** In seconds. */
const failoverDelay = 3;
/** Allows for slow process startup while other tests are running. */
const takeOverMax = failoverDelay + (isLong ? 2 : 12);

/** A three-member cluster whose members can be killed and restarted. */
interface Store {
  readonly members: readonly StoreMember[];
  close(): Promise<void>;
}

interface StoreMember {
  readonly endpoint: string;
  kill(): Promise<unknown>;
  start(): Promise<void>;
}

async function startKvd(): Promise<Store> {
  const cluster = await KvdCluster.create(3);
  for (const member of cluster.members) member.start();
  await cluster.healthy(120_000);
  const members = cluster.members.map((member) => ({
    endpoint: member.endpoint,
    kill: () => member.kill('SIGKILL'),
    start: () => {
      member.start();
      return member.healthy();
    },
  }));
  return { members, close: () => cluster.close() };
}

async function startEtcd(): Promise<Store> {
  const cluster = await EtcdProcess.startCluster(3, installedEtcds().at(-1)!);
  const members = cluster.map((member) => ({
    endpoint: member.endpoint,
    kill: () => member.kill(),
    start: () => member.up(),
  }));
  return {
    members,
    close: async () => {
      for (const member of cluster) member.stop();
    },
  };
}

/** A group whose runners each connect through their own proxy. */
class Group {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'quorate-standby-'));
  readonly store: Store;
  readonly client: Client;
  readonly admin: StandbyAdmin;
  readonly runners: Map<string, RunnerProcess> = new Map();
  readonly cables: Map<string, readonly CuttableProxy[]> = new Map();

  constructor(store: Store) {
    this.store = store;
    this.client = new Client({ endpoints: store.members.map(({ endpoint }) => endpoint) });
    this.admin = new StandbyAdmin(this.client, 'reports');
  }

  async add(name: string, priority: number): Promise<void> {
    const cables = await Promise.all(this.store.members.map(({ endpoint }) => CuttableProxy.to(endpoint)));
    const endpoints = cables.map(({ endpoint }) => endpoint);
    const flags = ['--priority', String(priority), '--address', name, '--stop-timeout', '300ms'];
    const runner = new RunnerProcess({ name, group: 'reports', endpoints, directory: this.directory, flags });
    runner.start();
    this.cables.set(name, cables);
    this.runners.set(name, runner);
  }

  /** The most recently started program, if it is still running. */
  get running(): ProgramStart | undefined {
    const last = startsIn(this.directory).at(-1);
    return last !== undefined && signalTo(last.pid, 0) ? last : undefined;
  }

  /** Returns the seconds until a program with a token after `token` is running. */
  async takenOver(token: number, sinceUptime: number): Promise<number> {
    const next = await waitFor('another program', 180_000, async () =>
      startsIn(this.directory).find((start) => start.token > token),
    );
    return next.at - sinceUptime;
  }

  /**
   * Waits until all members are present and the preferred one is active, and returns its program.
   */
  settled(): Promise<ProgramStart> {
    return waitFor('the preferred member is active', 180_000, async () => {
      const { running } = this;
      if (running?.member !== 'preferred' || ownersIn(this.directory).join() !== 'preferred') return undefined;
      const { members } = await this.admin.status();
      const conditions = members.map(({ name, condition }) => `${name} ${condition}`);
      return conditions.sort().join() === 'plain standby,preferred active,stubborn standby' ? running : undefined;
    });
  }

  /** The last log lines of the runners. */
  failureReport(): string {
    return [...this.runners.values()].map((runner) => runner.log().slice(-3_000)).join('\n---\n');
  }

  async close(): Promise<void> {
    for (const runner of this.runners.values()) runner.signal('SIGCONT');
    for (const runner of this.runners.values()) runner.signal('SIGTERM');
    await Promise.all([...this.runners.values()].map((runner) => runner.exited()));
    for (const cable of [...this.cables.values()].flat()) cable.close();
    this.client.close();
    await this.store.close();
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Returns false if the process has already exited, which can happen at any time. */
function signalTo(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch {
    return false;
  }
}

/** A fault and its repair. */
interface Fault {
  readonly name: string;
  /** True if the fault need not cause a failover. */
  readonly isHarmless?: boolean;
  /** True if the host is paused, so that nothing on it can stop the program. */
  readonly mayOverlap?: boolean;
  readonly strike: (group: Group, active: ProgramStart) => Promise<() => unknown>;
}

const faults: readonly Fault[] = [
  {
    name: 'the active runner is killed',
    strike: async ({ runners }, { member }) => {
      const runner = runners.get(member)!;
      runner.signal('SIGKILL');
      await runner.exited();
      return () => runner.start();
    },
  },
  {
    name: 'its program is killed',
    strike: async (_, { pid }) => {
      signalTo(pid, 'SIGKILL');
      return () => {};
    },
  },
  {
    name: "the store's leader is killed",
    isHarmless: true,
    strike: async ({ store }) => {
      const leader = await leaderOf(store);
      await leader.kill();
      return () => leader.start();
    },
  },
  {
    name: 'the runner is frozen for longer than its lease',
    strike: async ({ runners }, { member }) => {
      const runner = runners.get(member)!;
      runner.signal('SIGSTOP');
      return () => runner.signal('SIGCONT');
    },
  },
  {
    name: 'the guard is killed',
    strike: async (_, { guard }) => {
      signalTo(guard, 'SIGKILL');
      return () => {};
    },
  },
  {
    name: 'runner and guard are killed together',
    strike: async ({ runners }, { member, guard }) => {
      const runner = runners.get(member)!;
      runner.signal('SIGKILL');
      signalTo(guard, 'SIGKILL');
      await runner.exited();
      return () => runner.start();
    },
  },
  {
    name: 'the whole machine is frozen for longer than the lease',
    mayOverlap: true,
    strike: async ({ runners }, { member, guard, pid }) => {
      const runner = runners.get(member)!;
      const signalAll = (signal: NodeJS.Signals): void => {
        runner.signal(signal);
        for (const one of [guard, pid]) signalTo(one, signal);
      };
      signalAll('SIGSTOP');
      return () => signalAll('SIGCONT');
    },
  },
  {
    name: 'the network of the active member is cut',
    strike: async ({ cables }, { member }) => {
      for (const cable of cables.get(member)!) cable.cut();
      return () => {
        for (const cable of cables.get(member)!) cable.reconnect();
      };
    },
  },
  {
    name: 'the clock of the runner is moved by an hour',
    isHarmless: true,
    strike: async ({ runners }, { member }) => {
      runners.get(member)!.moveClock();
      return () => {};
    },
  },
];

async function play(group: Group): Promise<void> {
  await group.admin.set({ failoverDelay, failback: true, failbackDelay: 1 });
  for (const [name, priority] of Object.entries({ preferred: 10, stubborn: 5, plain: 0 }))
    await group.add(name, priority);
  const takeOvers: { readonly fault: string; readonly seconds: number }[] = [];
  /** The fault that was injected while each token was current. */
  const struck: { readonly fault: string; readonly token: number }[] = [];
  /** Tokens of programs that started while their predecessor was frozen. */
  const overlappedFrozen = new Set<number>();
  for (let round = 0; round < rounds; round++) {
    const active = await group.settled();
    const { name: fault, isHarmless, mayOverlap, strike } = faults[round % faults.length]!;
    struck.push({ fault, token: active.token });
    const struckAt = uptime();
    const reconnect = await strike(group, active);
    if (isHarmless === true) await new Promise((resolve) => setTimeout(resolve, failoverDelay * 1_000));
    if (isHarmless !== true || group.running?.token !== active.token) {
      takeOvers.push({ fault, seconds: await group.takenOver(active.token, struckAt) });
    }
    await reconnect();
    if (mayOverlap !== true) continue;
    await group.settled();
    for (const { token } of startsIn(group.directory)) if (token > active.token) overlappedFrozen.add(token);
  }
  await group.settled();
  if (isLong) console.log(takeOvers.map(({ fault, seconds }) => `${seconds.toFixed(1)} s: ${fault}`).join('\n'));
  const starts = startsIn(group.directory);
  const overlaps = starts.filter(({ isAlone, token }) => !isAlone && !overlappedFrozen.has(token));
  const faultBefore = (token: number): string | undefined => struck.findLast((one) => one.token < token)?.fault;
  expect(overlaps.map((start) => ({ ...start, after: faultBefore(start.token) }))).toEqual([]);
  for (const [i, start] of starts.slice(1).entries()) {
    expect(start.token).toBeGreaterThan(starts[i]!.token);
    expect(start.at).toBeGreaterThanOrEqual(starts[i]!.at);
  }
  expect(takeOvers.filter(({ seconds }) => seconds > takeOverMax)).toEqual([]);
}

const stores = [
  { server: 'kvd', start: startKvd, isThere: true },
  { server: 'etcd', start: startEtcd, isThere: installedEtcds().length > 0 },
];

describe.concurrent('runs the program on one host at a time, and fails over promptly', () => {
  for (const { server, start, isThere } of stores) {
    test(`with ${server}`, { timeout: rounds * 60_000, ...needs('flock'), ...needs(server, isThere) }, async () => {
      const group = new Group(await start());
      try {
        await play(group);
      } catch (error) {
        throw new Error(group.failureReport(), { cause: error });
      } finally {
        await group.close();
      }
    });
  }
});
