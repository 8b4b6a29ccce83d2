import { randomUUID } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { readFile } from 'node:fs/promises';
import timerPromises from 'node:timers/promises';
import { Queue } from '@quorate/recipes/queue';
import { describe, expect, test } from 'vitest';
import type { SimulateOptions } from './options.ts';
import { SimulationError, simulate } from './simulate.ts';

const calm = { members: 1, seed: 0 };
const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

async function failureOf<Result>(options: SimulateOptions<Result>): Promise<SimulationError> {
  const error = await simulate(options).catch((reason: unknown) => reason);
  expect(error).toBeInstanceOf(SimulationError);
  return error as SimulationError;
}

describe('virtual time', () => {
  test('drives timers and clocks, and restores the globals afterward', async () => {
    const globals = (): unknown[] => [setTimeout, Date, Date.now, Math.random, performance.now, fetch];
    const before = globals();
    const events: string[] = [];
    await simulate({
      ...calm,
      async run() {
        const [wallMs, monotonicMs, nanos] = [Date.now(), performance.now(), process.hrtime.bigint()];
        const note = (what: string): number => events.push(`${what} ${Date.now() - wallMs}`);
        clearTimeout(setTimeout(() => note('cleared'), 10));
        const interval = setInterval(note, 400, 'interval');
        setImmediate(note, 'immediate');
        AbortSignal.timeout(900).addEventListener('abort', () => note('signal'));
        await timerPromises.setTimeout(1_000);
        clearInterval(interval);
        await sleep(4_000);
        expect(new Date()).toEqual(new Date(wallMs + 5_000));
        expect(performance.now() - monotonicMs).toBeCloseTo(5_000);
        expect(Number(process.hrtime.bigint() - nanos) / 1e6).toBeCloseTo(5_000);
      },
    });
    expect(events).toEqual(['immediate 0', 'interval 400', 'interval 800', 'signal 900']);
    expect(globals()).toEqual(before);
  });

  test('takes random numbers from the seed, also when simulations are started concurrently', async () => {
    const drawn = async (seed: number): Promise<unknown> => {
      let last: unknown;
      await simulate({ members: 1, seed, run: () => (last = [Math.random(), randomUUID(), crypto.randomUUID()]) });
      return last;
    };
    const [first, again, other] = await Promise.all([drawn(1), drawn(1), drawn(2)]);
    expect(again).toEqual(first);
    expect(other).not.toEqual(first);
  });

  test.each([
    ['asynchronous file I/O', () => readFile(new URL(import.meta.url))],
    ['network I/O', () => createSocket('udp4').close()],
    ['network I/O with fetch', () => fetch('data:,').catch(() => {})],
    [
      'a real timer',
      (
        (real) => () =>
          clearTimeout(real(() => {}, 1))
      )(setTimeout),
    ],
  ])('reports a process that starts %s', async (what, main) => {
    const { message } = await failureOf({ ...calm, run: ({ spawn }) => spawn<unknown>('app', main) });
    expect(message).toContain(`app escaped virtual time: it started ${what}`);
  });

  test('names the processes that are stuck', async () => {
    const run: SimulateOptions['run'] = ({ spawn }) => spawn('waiter', () => new Promise(() => {}));
    const { message } = await failureOf({ ...calm, timeLimitMs: 5_000, run });
    expect(message).toContain('run did not finish within 5000 ms of virtual time; still running: waiter.');
  });
});

describe('failures', () => {
  test('are shrunk, and replay with the same timeline', async () => {
    const options: SimulateOptions<number> = {
      members: 1,
      async run({ spawn }) {
        let starts = 0;
        await spawn('app', () => sleep(++starts * 1_000));
        return starts;
      },
      check: (_, starts) => expect(starts).toBe(1),
    };
    const failure = await failureOf(options);
    expect(failure.message).toContain('failed with 1 fault: expected 2 to be 1');
    expect(failure.timeline).toMatch(/\* app crashes.*\n(?:.*\n)*.*app restarts/);
    expect((await failureOf({ ...options, seed: failure.seed })).message).toBe(failure.message);
  });

  test('include errors in processes, in timers and in unhandled rejections', async () => {
    const cause = new Error('broken');
    const fail = (): never => {
      throw cause;
    };
    for (const main of [fail, () => setTimeout(fail, 1), () => void Promise.reject(cause)]) {
      const app = (): Promise<void> => {
        main();
        return sleep(10);
      };
      const failure = await failureOf({ ...calm, run: ({ spawn }) => spawn('app', app) });
      expect(failure.cause).toBe(cause);
    }
  });

  test('say when state from outside makes a seed differ between runs', async () => {
    let runs = 0;
    const { message } = await failureOf({ ...calm, run: () => expect(++runs).toBe(2) });
    expect(message).toContain('A second run of this seed was different');
  });
});

test('runs a queue whose workers use ordinary timers, under all faults', async () => {
  const report = await simulate({
    seeds: 3,
    longestFaultMs: 4_000,
    setup: ({ db }) => new Queue<number>(db, 'jobs').addAll([1, 2, 3]),
    async run({ spawn }) {
      const done = new Set<number>();
      for (const name of ['a', 'b']) {
        void spawn(name, ({ db }) => {
          new Queue<number>(db, 'jobs').work((job) => sleep(300).then(() => void done.add(job.data)), { ttl: 2 });
          return new Promise(() => {});
        });
      }
      while (done.size < 3) await sleep(100);
    },
    check: async ({ db }) => expect(await new Queue(db, 'jobs').counts()).toMatchObject({ dead: 0 }),
  });
  expect(report.seeds).toBe(3);
  expect(report.faults).toBeGreaterThan(0);
});

test.each([
  [{ members: 0 }, 'members must be an integer from 1 to 9, not 0'],
  [{ seeds: [1] }, 'seeds must be an integer'],
  [{ faults: ['crash'] }, 'faults must be a list of process-crash,'],
  [{ run: undefined }, 'run must be a function, not undefined'],
  [{ nodes: 3 }, 'simulate has no option "nodes"'],
])('rejects the options %j', async (options, message) => {
  await expect(simulate({ run: () => {}, ...options } as SimulateOptions)).rejects.toThrow(message);
});
