/**
 * Child process that runs one measurement of one service and reports the result to its parent.
 *
 *   load.js ioredis|etcd3|quorate lock|queue|sessions|settings|failover
 */
import { readFileSync } from 'node:fs';
import { env } from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Failover, Measured, Rate } from '../services-report.ts';
import type { Lock, Queue, Sessions, Settings } from './service.ts';

const callers = 100;
const warmUpMs = 1_000;
const measuredMs = 4_000;
const [library, measurement] = process.argv.slice(2) as [string, keyof Measured | 'failover'];

/** Imports the selected library's implementation of a service. */
function service<Service>(name: string): Promise<Service> {
  return import(`./${library}/${name}.js`) as Promise<Service>;
}

/** Returns the CPU microseconds used by this process and the servers, at a resolution of 10 ms. */
function cpuMicros(): number {
  const pids = ['self', ...env['SERVERS']!.split(',')];
  const ticks = pids.map((pid) => {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ');
    return Number(fields[11]) + Number(fields[12]);
  });
  return ticks.reduce((sum, own) => sum + own, 0) * 10_000;
}

/** Measures the throughput and CPU cost of `call` with closed-loop callers. */
async function rateOf(call: (caller: number) => Promise<unknown>): Promise<Rate> {
  const makeCalls = async (forMs: number): Promise<number> => {
    let count = 0;
    const untilMs = performance.now() + forMs;
    const caller = async (_: unknown, index: number): Promise<void> => {
      for (; performance.now() < untilMs; count++) await call(index);
    };
    await Promise.all(Array.from({ length: callers }, caller));
    return count;
  };
  await makeCalls(warmUpMs);
  const [fromMs, cpuBefore] = [performance.now(), cpuMicros()];
  const count = await makeCalls(measuredMs);
  return {
    perSecond: (count * 1_000) / (performance.now() - fromMs),
    cpuMicros: (cpuMicros() - cpuBefore) / count,
  };
}

const rates: Readonly<Record<keyof Measured, () => Promise<Rate>>> = {
  lock: async () => {
    const { withLock } = await service<Lock>('lock');
    return rateOf((caller) => withLock(`job-${caller}`, async () => {}));
  },
  queue: async () => {
    const { add, work } = await service<Queue>('queue');
    const waiting = new Map<unknown, () => void>();
    void work(async (id) => waiting.get(id)?.(), callers);
    let next = 0;
    return rateOf(async () => {
      const id = next++;
      const done = new Promise<void>((resolve) => waiting.set(id, resolve));
      await add(id);
      await done;
      waiting.delete(id);
    });
  },
  sessions: async () => {
    const { get, set } = await service<Sessions>('sessions');
    return rateOf(async (caller) => set(`visitor-${caller}`, { ...((await get(`visitor-${caller}`)) ?? {}), user }));
  },
  settings: async () => {
    const { settings, set } = await service<Settings>('settings');
    const values = new Array<number>(callers).fill(0);
    const rate = await rateOf((caller) => set(`setting-${caller}`, ++values[caller]!));
    while (values.some((value, caller) => settings.get(`setting-${caller}`) !== value)) await sleep(10);
    return rate;
  },
};

const user = { name: 'Ada', roles: ['admin', 'editor'], cart: Array.from({ length: 5 }, (_, i) => ({ item: i })) };
/** Each writer pauses this long between writes, regardless of the server's capacity. */
const writeEveryMs = 5;
const writers = 20;
const beforeKillMs = 1_000;
/** This is long enough for the new leader to overwrite the old leader's unreplicated writes. */
const afterKillMs = 10_000;
const recoveryTimeoutMs = 60_000;

/** Writes sessions while the leader is killed, then checks which acknowledged writes survived. */
async function failover(): Promise<Failover> {
  const { get, set } = await service<Sessions>('sessions');
  const written: string[] = [];
  let failed = 0;
  let gapMs = 0;
  let lastMs = performance.now();
  let isOver = false;
  const write = async (_: unknown, writer: number): Promise<void> => {
    for (let i = 0; !isOver; i++) {
      const id = `${writer}-${i}`;
      try {
        await set(id, user);
        written.push(id);
        const nowMs = performance.now();
        gapMs = Math.max(gapMs, nowMs - lastMs);
        lastMs = nowMs;
      } catch {
        failed++;
      }
      await sleep(writeEveryMs);
    }
  };
  const writing = Promise.all(Array.from({ length: writers }, write));
  await sleep(beforeKillMs);
  gapMs = 0;
  const killedMs = performance.now();
  process.send!('kill');
  const isServing = (): boolean => performance.now() - killedMs > afterKillMs && performance.now() - lastMs < 1_000;
  while (!isServing() && performance.now() - killedMs < recoveryTimeoutMs) await sleep(100);
  isOver = true;
  await writing;
  const find = async (id: string): Promise<unknown> => {
    for (;;) {
      try {
        return await get(id);
      } catch {
        await sleep(100);
      }
    }
  };
  let lost = 0;
  for (let at = 0; at < written.length; at += callers) {
    const found = await Promise.all(written.slice(at, at + callers).map(find));
    lost += found.filter((session) => session === null || session === undefined).length;
  }
  return { gapMs, failed, written: written.length, lost };
}

const result = measurement === 'failover' ? await failover() : await rates[measurement]();
// Exit without waiting for workers and connections to close.
process.send!(result, () => process.exit());
