import { AsyncLocalStorage } from 'node:async_hooks';
import { randomBytes, randomFillSync, randomUUID, scrypt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { EventEmitter, once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { syncBuiltinESMExports } from 'node:module';
import { type AddressInfo, connect } from 'node:net';
import { Readable } from 'node:stream';
import { mock } from 'node:test';
import timerPromises from 'node:timers/promises';
import { compare, op } from '@quorate/client';
import { replaceSystem, system } from '@quorate/client/internal';
import { Queue } from '@quorate/recipes/queue';
import { afterEach, describe, expect, expectTypeOf, onTestFinished, test, vi } from 'vitest';
import { processFaults } from '../faults/process-faults.ts';
import { planOf, typeNamesByKind } from './fault-kinds.ts';
import type { LivelockLimit } from './livelocks.ts';
import { type FaultKind, type ProcessContext, type RunContext, type SimulateOptions, settingsOf } from './options.ts';
import { ScenarioRun } from './scenario-run.ts';
import { SimulationError, simulate } from './simulate.ts';

const calm = { members: 1, seed: 0 };
const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

async function failureOf<Result>(options: SimulateOptions<Result>): Promise<SimulationError> {
  const error = await simulate(options).catch((reason: unknown) => reason);
  expect(error).toBeInstanceOf(SimulationError);
  return error as SimulationError;
}

/** Collects the process warnings until the end of the test. */
function warnings(): string[] {
  const texts: string[] = [];
  restores.push(replaceSystem({ ...system(), warn: (text) => texts.push(text) }));
  return texts;
}

/** Returns the lines of the timeline of `run` without random faults, and without their times. */
async function timelineOf(run: (context: RunContext) => unknown, members = 1): Promise<string[]> {
  const cause = new Error('print the timeline');
  const failure = await failureOf({ seed: 0, members, run, check: () => Promise.reject(cause) });
  expect(failure.cause).toBe(cause);
  return failure.timeline.split('\n').map((line) => line.slice(11).trim());
}

const restores: (() => void)[] = [];
afterEach(() => restores.pop()?.());

describe('virtual time', () => {
  test('rejects while fake timers are active, and runs once they are restored', async () => {
    const options = { ...calm, run: () => sleep(1) };
    restores.push(() => vi.useRealTimers());
    vi.useFakeTimers();
    await expect(simulate(options)).rejects.toThrow('simulate cannot run while fake timers are active');
    vi.useRealTimers();
    expect(await simulate(options)).toMatchObject({ seeds: 1 });
  });

  test('rejects on Bun without blaming a seed', async () => {
    restores.push(() => vi.unstubAllGlobals());
    vi.stubGlobal('Bun', {});
    await expect(simulate({ ...calm, run: () => {} })).rejects.toThrow(/^simulate is not supported on Bun/);
  });

  test('rejects while only nextTick is fake, which would stall the scheduler', async () => {
    // Vitest cannot fake nextTick in a child process, so the real one gets the mark of a fake.
    restores.push(() => Reflect.deleteProperty(process.nextTick, 'clock'));
    Object.assign(process.nextTick, { clock: {} });
    await expect(simulate({ ...calm, run: () => {} })).rejects.toThrow('while fake timers are active');
  });

  test('passes a timer to its callback, and keeps the period of an interval iterator', async () => {
    const run = async (): Promise<void> => {
      const callback = vi.fn();
      const timer = setTimeout(callback, 1);
      const [startMs, ticksMs] = [Date.now(), [] as number[]];
      for await (const _ of timerPromises.setInterval(400)) {
        if (ticksMs.push(Date.now() - startMs) === 3) break;
        await sleep(300);
      }
      expect(ticksMs).toEqual([400, 800, 1_200]);
      expect(callback.mock.contexts[0]).toBe(timer);
      const aborted = timerPromises.setInterval(400, 0, { signal: AbortSignal.timeout(10) });
      await expect(aborted.next()).rejects.toMatchObject({ name: 'AbortError' });
    };
    await simulate({ ...calm, run });
  });

  test.each(['crash', 'pause'] as const)(
    'an aborted interval does not resume its process during a %s',
    async (fault) => {
      const run: SimulateOptions<void>['run'] = async ({ spawn, faults }) => {
        const stop = new AbortController();
        const onExit = vi.fn();
        let startCount = 0;
        const done = spawn('worker', async () => {
          if (++startCount > 1) return;
          await timerPromises.setInterval(60_000, 0, { signal: stop.signal }).next().catch(onExit);
        });
        await sleep(1_000);
        faults[fault]('worker', 5_000);
        stop.abort();
        await sleep(1_000);
        expect(onExit).not.toHaveBeenCalled();
        await done;
      };
      await simulate({ ...calm, run });
    },
  );

  test('runs although node:test has mocked the timer modules', async () => {
    restores.push(() => {
      mock.timers.reset();
      syncBuiltinESMExports();
    });
    mock.timers.enable({ apis: ['setImmediate'] });
    expect(await simulate({ ...calm, seeds: 2, faults: [], run: () => sleep(1) })).toMatchObject({ seeds: 2 });
  });

  test('drives timers and clocks, and restores the globals afterward', async () => {
    const clocks = (): unknown[] => [setTimeout, Date, Date.now, performance.now];
    const globals = (): unknown[] => [...clocks(), Math.random, fetch, Promise, process.nextTick, queueMicrotask];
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
        await timerPromises.scheduler.wait(4_000);
        expect(performance.timeOrigin + process.uptime() * 1_000).toBeCloseTo(Date.now());
        const years = new Intl.DateTimeFormat('en', { year: 'numeric' });
        expect([years.format(), years.formatToParts()[0]!.value]).toEqual(['2023', '2023']);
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
      await simulate({
        members: 1,
        faults: [],
        seed,
        run: () => (last = [Math.random(), randomUUID(), crypto.randomUUID(), randomFillSync(Buffer.alloc(8), 2, 4)]),
      });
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

  test.each([
    ['escaped virtual time', () => readFile(new URL(import.meta.url))],
    ['used a crypto operation', () => new Promise((resolve) => scrypt('', '', 8, { N: 2 }, resolve))],
  ])('stops a process that resumes after it %s, and no other code', async (symptom, work) => {
    const events: unknown[] = [];
    const server = createServer(({ url }, response) => response.end(String(events.push(url))));
    restores.push(() => void server.close().closeAllConnections());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    const realFetch = fetch;
    const act = (name: string): Promise<unknown>[] => [
      sleep(1).then(() => events.push(`/${name}/timer`)),
      fetch(`http://127.0.0.1:${port}/${name}/fetch`),
      realFetch(`http://127.0.0.1:${port}/${name}/saved`),
      once(connect(port, '127.0.0.1').end(`GET /${name}/socket HTTP/1.0\r\n\r\n`).resume(), 'close'),
    ];
    const test = new EventEmitter();
    const settled = once(test, 'settled');
    const main = (): Promise<unknown> => Promise.all([work(), settled]).then(() => test.emit('acted', act('app')));
    const failure = await failureOf({ ...calm, timeLimitMs: 3_000, run: ({ spawn }) => spawn('app', main) });
    expect(failure.message).toContain(symptom);

    test.emit('settled');
    await once(test, 'acted');
    await Promise.all(act('test'));
    expect(events.sort()).toEqual(['/test/fetch', '/test/saved', '/test/socket', '/test/timer']);
  });

  test('reports the real fetch after a mock from an earlier setup has been restored', async () => {
    await simulate({ ...calm, setup: () => void mock.method(globalThis, 'fetch'), run: () => {} });
    mock.restoreAll();
    const { message } = await failureOf({ ...calm, run: () => fetch('data:,').catch(() => {}) });
    expect(message).toContain('network I/O with fetch');
  });

  test('names the processes that are stuck', async () => {
    const run: SimulateOptions['run'] = ({ spawn }) => spawn('waiter', () => new Promise(() => {}));
    const { message } = await failureOf({ ...calm, timeLimitMs: 5_000, run });
    expect(message).toContain('run did not finish within 5000 ms of virtual time; still running: waiter.');
  });

  test('names asynchronous crypto as a cause of a stuck run', async () => {
    const run = (): Promise<unknown> => new Promise(() => scrypt('', '', 8, { N: 2 }, () => {}));
    expect((await failureOf({ ...calm, timeLimitMs: 3_000, run })).message).toContain('test used a crypto operation');
  });
});

test('callbacks keep the async context that scheduled them, and a process inherits none', async () => {
  const tenant = new AsyncLocalStorage<string>();
  restores.push(() => tenant.disable());
  const stores: Record<string, string | undefined> = {};
  const note = (name: string) => (): void => void Reflect.set(stores, name, tenant.getStore());
  const run = async ({ spawn, service }: RunContext): Promise<void> => {
    const later = service('later', { call: (callback: () => void) => sleep(5).then(callback) });
    await spawn('earlier', () => tenant.enterWith('earlier'));
    await service('api', { enter: () => tenant.enterWith('service') }).enter();
    await spawn('app', async ({ db }) => {
      note('main')();
      const refreshed = tenant.run('acme', () => {
        setInterval(note('interval'), 10);
        setImmediate(note('immediate'));
        AbortSignal.timeout(10).addEventListener('abort', note('signal'));
        randomBytes(1, note('crypto'));
        db.clock.after(10, note('client'));
        void later.call(note('service'));
        return setTimeout(note('timeout'), 10);
      });
      tenant.run('other', () => refreshed.refresh());
      await sleep(100);
    });
  };
  await simulate({ ...calm, run: (context) => tenant.run('test', run, context) });
  const names = ['interval', 'immediate', 'signal', 'crypto', 'client', 'service', 'timeout'];
  expect(stores).toStrictEqual({ main: undefined, ...Object.fromEntries(names.map((name) => [name, 'acme'])) });
});

describe('a mock that is installed before the simulation', () => {
  afterEach(() => void vi.restoreAllMocks().unstubAllGlobals());

  test('stays in place for fetch and the console', async () => {
    vi.spyOn(globalThis, 'fetch').mockImplementation(async () => new Response('mocked'));
    const spy = vi.spyOn(console, 'info').mockImplementation(() => {});
    const info = () => Reflect.get(console, 'info');
    await simulate({
      ...calm,
      run: ({ spawn }) => spawn('app', async () => info()(await (await fetch('data:,real')).text())),
      check: () => expect(spy).toHaveBeenCalledExactlyOnceWith('mocked'),
    });
  });

  test.each(['fetch', 'info'])('is separate from the spy on %s that each seed installs', async (name) => {
    const owner = (name === 'fetch' ? globalThis : console) as unknown as Record<string, () => string>;
    const original = owner[name]!;
    // Vitest restores the spies of the seeds last, which would leave their wrapper behind.
    onTestFinished(() => void Reflect.set(owner, name, original));
    const outer = vi.spyOn(owner, name).mockReturnValue('outer');
    const run = (): void => {
      const inner = vi.spyOn(owner, name).mockReturnValue('inner');
      expect([owner[name]!(), inner.mock.calls.length]).toEqual(['inner', 1]);
    };
    await simulate({ ...calm, seeds: 3, run });
    expect([owner[name]!(), outer.mock.calls.length]).toEqual(['outer', 1]);
  });

  test('may lack methods of the console, and mention the library behind fetch', async () => {
    vi.stubGlobal('console', { log: () => {} });
    vi.stubGlobal('fetch', async () => new Response('unlike undici'));
    await simulate({ ...calm, run: async () => expect(await (await fetch('data:,')).text()).toBe('unlike undici') });
  });

  test.each(['new', 'pooled'])('cannot send a request through the real fetch on a %s connection', async (kind) => {
    const paths: (string | undefined)[] = [];
    const server = createServer(({ url }, response) => response.end(String(paths.push(url))));
    restores.push(() => void server.close().closeAllConnections());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const request = async (path: string): Promise<string> => (await fetch(origin + path)).text();
    const earlier = kind === 'pooled' ? ['/before'] : [];
    for (const path of earlier) await request(path).then(() => timerPromises.setImmediate());
    vi.spyOn(globalThis, 'fetch');
    const { message } = await failureOf({ ...calm, run: () => request('/simulated') });
    expect(message).toContain('test escaped virtual time: it started network I/O with fetch');
    await request('/after');
    expect(paths).toEqual([...earlier, '/after']);
  });

  test('is replaced for randomness, and a failure says where to install it', async () => {
    vi.spyOn(Math, 'random').mockReturnValue(0.5);
    const run = (): void => expect(Math.random()).toBe(0.5);
    expect((await failureOf({ ...calm, run })).message).toContain('a mock of Math.random. To use that mock, install');
    vi.restoreAllMocks();
    await simulate({ ...calm, setup: () => void vi.spyOn(Math, 'random').mockReturnValue(0.5), run });
    vi.restoreAllMocks();
    expect((await failureOf({ ...calm, run })).message).not.toContain('a mock of');
  });
});

describe('failures', () => {
  async function livelockOf(main: () => unknown, limit: LivelockLimit): Promise<unknown> {
    const options = { ...calm, run: ({ spawn }: RunContext) => spawn('spinner', main) };
    return (
      await new ScenarioRun(settingsOf(options as SimulateOptions<unknown, boolean>, []), {
        seed: 0,
        plan: [],
        limit,
      }).execute()
    ).failure?.error;
  }

  /** Ends eventually, so that an undetected livelock fails its test instead of blocking the worker. */
  function recurse(enqueue: (callback: () => void) => void, left = 2_000_000): void {
    if (left > 0) enqueue(() => recurse(enqueue, left - 1));
  }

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

  test('include errors in processes, in callbacks and in unhandled rejections', async () => {
    const cause = new Error('broken');
    const fail = (): never => {
      throw cause;
    };
    const listeners = process.listeners('uncaughtException');
    for (const main of [
      fail,
      () => setTimeout(fail, 1),
      () => void Promise.reject(cause),
      () => process.nextTick(fail),
      () => queueMicrotask(fail),
      () => AbortSignal.timeout(1).addEventListener('abort', fail),
      () => new Readable().destroy(cause),
    ]) {
      const app = (): Promise<void> => {
        main();
        return sleep(10);
      };
      const failure = await failureOf({ ...calm, run: ({ spawn }) => spawn('app', app) });
      expect(failure.cause).toBe(cause);
      expect(failure.message).toContain('Replay it with the option seed: 0.');
    }
    expect(process.listeners('uncaughtException')).toEqual(listeners);
  });

  test('show the first difference between two runs of a seed', async () => {
    let runs = 0;
    const { message } = await failureOf({
      ...calm,
      run: ({ db }) => db.text.put('run', `${++runs}`),
      check: () => expect(runs).toBe(0),
    });
    expect(message).toMatch(/first run: .* put 'run' = '1'\n +second run: .* put 'run' = '2'/);
  });

  test.each<[string, () => unknown]>([
    [
      'retries without a delay',
      async () => {
        for (const error = new Error('lost'); ; ) await Promise.reject(error).catch(() => {});
      },
    ],
    [
      'busy-waits on the clock',
      () => {
        for (const endMs = Date.now() + 1; Date.now() < endMs; );
      },
    ],
    ['recurses through nextTick', () => recurse(process.nextTick)],
    ['recurses through queueMicrotask', () => recurse(queueMicrotask)],
  ])('name a process that %s', async (_, main) => {
    expect(String(await livelockOf(main, { steps: 10_000, cpuMs: 10 }))).toContain('livelock: spinner keeps running');
  });

  test('name such a process although the test runner is about to reset nextTick', async () => {
    const { nextTick } = process;
    nextTick(() => Object.assign(process, { nextTick }));
    const error = await livelockOf(() => recurse(process.nextTick), { steps: 10_000, cpuMs: 10 });
    expect(String(error)).toContain('livelock: spinner keeps running');
  });

  test('name such a process although the test runner resets nextTick during the run', async () => {
    const { nextTick } = process;
    const main = (): void => recurse(Object.assign(process, { nextTick }).nextTick);
    expect(String(await livelockOf(main, { steps: 10_000, cpuMs: 10 }))).toContain('livelock: spinner keeps running');
  });

  test('do not include a finite loop of many steps', async () => {
    const main = async (): Promise<void> => {
      for (let i = 0; i < 30_000; i++) await i;
    };
    expect(await livelockOf(main, { steps: 10_000, cpuMs: 30_000 })).toBeUndefined();
  });

  test('are also printed if the signal aborts, and otherwise its reason is thrown', async () => {
    const [warned, abort] = [once(process, 'warning'), new AbortController()];
    const run = (): void => {
      abort.abort('timed out');
      throw new Error('broken');
    };
    const { message } = await failureOf({ ...calm, signal: abort.signal, run });
    expect(await warned).toMatchObject([{ name: 'QuorateWarning', message: `simulate was aborted after ${message}` }]);
    await expect(simulate({ signal: abort.signal, run })).rejects.toBe('timed out');
  });
});

describe('a run without faults', () => {
  test('warns, unless none were requested', async () => {
    const texts = warnings();
    const run = ({ spawn }: RunContext): void => void spawn('app', () => sleep(1_000));
    for (const options of [{ seeds: 1 }, { seeds: 1, faults: [] }, calm])
      await simulate({ members: 1, ...options, run });
    expect(texts).toEqual([expect.stringContaining('no faults, because run returned immediately')]);
  });
});

test('warns if run awaits a write, but not its processes', async () => {
  const texts = warnings();
  const report = await simulate({
    members: 1,
    seeds: 1,
    clockSkewMs: 1,
    faults: [],
    run({ spawn, db }) {
      void spawn('app', () => sleep(1_000));
      return db.text.put('a', '1');
    },
  });
  expect(report.faults).toBeGreaterThan(0);
  expect(texts).toEqual([expect.stringContaining('before any of its processes did')]);
});

describe('services', () => {
  test('finish the calls of a crashed process, which gets no response', async () => {
    class Gateway {
      readonly #events: string[];
      #last = Promise.resolve();
      constructor(events: string[]) {
        this.#events = events;
      }
      charge(id: number): Promise<void> {
        this.#last = this.#last.then(() => sleep(200)).then(() => void this.#events.push(`charged ${id}`));
        return this.#last;
      }
    }
    const [texts, events] = [warnings(), [] as string[]];
    await simulate({
      ...calm,
      run({ spawn, service, faults }) {
        const gateway = service('gateway', new Gateway(events));
        let starts = 0;
        setTimeout(() => faults.crash('app', 10), 100);
        return spawn('app', () => {
          const id = ++starts;
          return gateway.charge(id).finally(() => events.push(`response ${id}`));
        });
      },
    });
    expect([events, texts]).toEqual([['charged 1', 'charged 2', 'response 2'], []]);
  });

  test('pass on errors, and fail the calls that a reset interrupts', async () => {
    const lines = await timelineOf(({ spawn, service, faults }) => {
      const mail = service('mail', {
        send(to: string) {
          if (to === '') throw new Error('no recipient');
          faults.resetConnections('app');
        },
      });
      return spawn('app', async ({ log }) => {
        for (const to of ['', 'ada']) await mail.send(to).catch((error: Error) => log(error.message));
      });
    });
    expect(lines.slice(-6, -1)).toEqual([
      "app calls mail.send('')",
      'app: no recipient',
      "app calls mail.send('ada')",
      '* the connections of app are reset',
      'app: read ECONNRESET',
    ]);
  });

  test('run a callback in its process, with the clock and the faults of that process', async () => {
    const events: unknown[] = [];
    await simulate({
      ...calm,
      async run({ spawn, service, faults }) {
        const listeners = new Set<(text: string) => unknown>();
        const bus = service('bus', {
          subscribe: (listener: (text: string) => unknown) => void listeners.add(listener),
          async publish(text: string) {
            const results = await Promise.allSettled([...listeners].map(async (listener) => listener(text)));
            events.push(results.map((result) => ('value' in result ? result.value : result.reason.code)));
          },
        });
        const startMs = Date.now();
        let starts = 0;
        void spawn('app', async () => {
          const id = ++starts;
          const listener = (text: string): unknown => {
            if (text === 'throw') throw Object.assign(new Error(text), { code: 'thrown' });
            return text === 'slow' ? sleep(500) : `${id} at ${Math.floor((Date.now() - startMs) / 1_000)} s`;
          };
          await Promise.all([bus.subscribe(listener), bus.subscribe(listener)]);
          await new Promise(() => {});
        });
        faults.skewClock('app', 60_000);
        await sleep(100);
        await bus.publish('throw');
        faults.pause('app', 2_000);
        await bus.publish('during a pause');
        setTimeout(() => faults.crash('app', 0), 100);
        await bus.publish('slow');
        await sleep(100);
        await bus.publish('after a crash');
        for (const listener of listeners) listener('not awaited');
      },
    });
    expect(events).toEqual([['thrown'], ['1 at 62 s'], ['ECONNRESET'], ['ECONNRESET', '2 at 62 s']]);
  });

  test('bind the callbacks in an options object, and copy nothing else', async () => {
    await simulate({
      ...calm,
      async run({ spawn, service, faults }) {
        type Consumer = { data: object; hooks: { count: number; each(): number }[]; self?: Consumer };
        const consumers = new Set<Consumer>();
        const bus = service('bus', { run: (consumer: Consumer) => void consumers.add(consumer) });
        const hook = {
          count: 0,
          each(): number {
            return ++this.count;
          },
        };
        const consumer: Consumer = { data: {}, hooks: [hook] };
        consumer.self = consumer;
        void spawn('app', () => Promise.all([bus.run(consumer), bus.run(consumer), new Promise(() => {})]));
        await sleep(100);
        const [received, ...others] = consumers;
        expect([received!.self!.hooks[0]!.each(), hook.count, others]).toEqual([1, 1, []]);
        expect(received!.data).toBe(consumer.data);
        faults.crash('app', 1_000);
        await expect(received!.hooks[0]!.each()).rejects.toMatchObject({ code: 'ECONNRESET' });
      },
    });
  });

  test('expose the methods of nested objects', async () => {
    const lines = await timelineOf(async ({ service }) => {
      const fake = { sent: [], v1: { charges: { owner: {}, create: (cents: number) => cents } } };
      fake.v1.charges.owner = fake;
      const stripe = service('stripe', fake);
      expect([Object.keys(stripe), await stripe.v1.charges.create(5)]).toEqual([['v1'], 5]);
    });
    expect(lines).toContain('test calls stripe.v1.charges.create(5)');
  });
});

describe('a fake that is not a service', () => {
  test.each(['exit', 'crash'])('can abort its interval after the %s of its caller', async (end) => {
    const texts = warnings();
    const run: SimulateOptions<void>['run'] = async ({ spawn, faults }) => {
      const stop = new AbortController();
      let polling: Promise<unknown> | undefined;
      await spawn('worker', () => {
        if (polling !== undefined) return;
        polling = timerPromises.setInterval(60_000, 0, { signal: stop.signal }).next();
        if (end === 'crash') faults.crash('worker', 100);
      });
      stop.abort();
      expect(await polling!.catch((error: unknown) => error)).toMatchObject({ name: 'AbortError' });
    };
    await simulate({ ...calm, timeLimitMs: 2_000, run });
    expect(texts).toHaveLength(end === 'crash' ? 1 : 0);
  });

  /** Crashes a process during a call, and returns which of its starts got a response. */
  async function responsesOf(createFake: () => () => Promise<unknown>): Promise<number[]> {
    let responses: number[] = [];
    await simulate({
      ...calm,
      timeLimitMs: 5_000,
      run({ spawn, faults }) {
        const call = createFake();
        let starts = 0;
        responses = [];
        setTimeout(() => faults.crash('app', 10), 100);
        return spawn('app', async () => {
          const id = ++starts;
          await call();
          responses.push(id);
        });
      },
    });
    return responses;
  }

  function batching(): () => Promise<void> {
    const pending: (() => void)[] = [];
    setInterval(() => pending.shift()?.(), 200);
    return () => new Promise((resolve) => pending.push(resolve));
  }

  function serialized(call: () => Promise<void>): () => Promise<void> {
    let last = Promise.resolve();
    return () => (last = last.then(call));
  }

  test('cannot resume a crashed process by settling its promise', async () => {
    const texts = warnings();
    expect([await responsesOf(batching), texts]).toEqual([[2], []]);
  });

  test.each([
    ['a timer of the crashed process', () => serialized(() => sleep(200))],
    ['a promise of the crashed process', () => serialized(batching())],
    [
      'a promise of run',
      () =>
        (
          (gate) => () =>
            gate
        )(sleep(200)),
    ],
  ])('keeps working, with a warning, if it depends on %s', async (_, createFake) => {
    const texts = warnings();
    expect(await responsesOf(createFake)).toEqual([1, 2]);
    expect(texts).toEqual([expect.stringContaining('app kept running after its crash')]);
  });

  test.each(['crash', 'pause'] as const)('hands an item to a process despite a %s, with a warning', async (fault) => {
    const texts = warnings();
    await simulate({
      ...calm,
      async run({ spawn, faults }) {
        const takers: (() => void)[] = [];
        let seen = 0;
        void spawn('app', () => new Promise<void>((resolve) => takers.push(resolve)).then(() => seen++));
        await sleep(10);
        faults[fault]('app', 1_000);
        takers.shift()!();
        await sleep(10);
        expect(seen).toBe(1);
      },
    });
    expect(texts).toEqual([expect.stringMatching(/app kept running .* the seed fails with: expected \+0 to be 1/)]);
  });

  test('gets the native Promise, with a warning, if it compares constructors', async () => {
    const texts = warnings();
    const report = await simulate({
      ...calm,
      seeds: 2,
      run: ({ spawn }) => spawn('app', async () => expect(Promise.resolve().constructor === Promise).toBe(true)),
    });
    expect([report.seeds, texts]).toEqual([2, [expect.stringContaining('Promise is not replaced')]]);
  });

  test('keeps working, with a warning, if it runs a task in a process that exits', async () => {
    const texts = warnings();
    await simulate({
      ...calm,
      timeLimitMs: 2_000,
      run({ spawn }) {
        const waiting: (() => void)[] = [];
        const finish = (): void => {
          waiting.shift()!();
          if (waiting.length > 0) setTimeout(finish, 50);
        };
        const add = (): Promise<void> => new Promise((resolve) => waiting.push(resolve) > 1 || setTimeout(finish, 50));
        return Promise.all([spawn('a', add), spawn('b', add)]);
      },
    });
    expect(texts).toEqual([expect.stringContaining('a kept running after its crash or exit')]);
  });

  test('does not excuse a process that loses its own work', async () => {
    const { message } = await failureOf({
      ...calm,
      timeLimitMs: 2_000,
      run: ({ spawn }) => new Promise((resolve) => void spawn('app', () => void setTimeout(resolve, 50))),
    });
    expect(message).toContain('stops when that caller crashes or exits; use service()');
  });
});

describe('scripted faults', () => {
  test('pause and partition a process for the given time', async () => {
    const lines = await timelineOf(({ spawn, faults }) =>
      spawn('app', async ({ db, log }) => {
        for (const fault of [faults.pause, faults.partition]) {
          const startMs = Date.now();
          fault('app', 2_000);
          await db.kv.get('a');
          log(`waited ${Math.floor((Date.now() - startMs) / 1_000)} s`);
        }
      }),
    );
    expect(lines.slice(-7, -1)).toEqual([
      '* app pauses for 2000 ms',
      'app resumes',
      'app: waited 2 s',
      '* app is partitioned from all members for 2000 ms',
      'app is no longer partitioned',
      'app: waited 2 s',
    ]);
  });

  test.each(['crash', 'pause', 'partition'] as const)('%s the leader, so that another is elected', async (fault) => {
    const lines = await timelineOf(({ faults }) => {
      faults[fault]('leader', 5_000);
      return sleep(4_000);
    }, 3);
    expect(new Set(lines.flatMap((line) => /^(m\d) leads/.exec(line)?.[1] ?? [])).size).toBe(2);
  });

  test('keep a process down until the last of its crashes ends', async () => {
    const startsMs: number[] = [];
    await simulate({
      ...calm,
      run({ spawn, faults }) {
        const startMs = Date.now();
        const done = spawn('app', () => void startsMs.push(Date.now() - startMs));
        for (const durationMs of [100, 2_000, 500]) faults.crash('app', durationMs);
        return done;
      },
    });
    expect(startsMs).toEqual([2_000]);
  });

  test('wait for a leader, but not beyond the end of run', async () => {
    const texts = warnings();
    const run = ({ faults }: RunContext): void => {
      for (const durationMs of [100, 200]) faults.crash('leader', durationMs);
    };
    await simulate({ ...calm, run });
    expect(texts).toEqual([expect.stringContaining("faults.crash('leader') was skipped, because run returned")]);
    const lines = await timelineOf(async ({ faults }) => {
      for (const durationMs of [100, 200]) faults.crash('leader', durationMs);
      await sleep(3_000);
      for (const durationMs of [300, 400]) faults.crash('leader', durationMs);
    });
    expect(lines.flatMap((line) => /down for (\d+)/.exec(line)?.[1] ?? [])).toEqual(['100', '200', '300']);
  });

  test('skip the pause of a process that is down, with a warning', async () => {
    const texts = warnings();
    const report = await simulate({
      ...calm,
      run({ spawn, faults }) {
        const done = spawn('app', () => {});
        faults.crash('app', 100);
        faults.pause('app', 1_000);
        return done;
      },
    });
    expect([report.faults, texts]).toEqual([1, [expect.stringContaining('was skipped, because app was down')]]);
  });

  test('hold the service calls of a process that pauses itself', async () => {
    await simulate({
      ...calm,
      run({ spawn, service, faults }) {
        const clock = service('clock', { now: () => Date.now() });
        return spawn('app', async () => {
          const startMs = Date.now();
          faults.pause('app', 2_000);
          expect((await clock.now()) - startMs).toBeGreaterThanOrEqual(2_000);
        });
      },
    });
  });

  test('stop a process that crashes itself at its next timer or call', async () => {
    const events: string[] = [];
    await simulate({
      ...calm,
      run({ spawn, service, faults }) {
        const mail = service('mail', { send: () => events.push('sent') });
        let starts = 0;
        return spawn('app', async ({ db }) => {
          const step = [() => sleep(1), () => mail.send(), () => db.kv.put('k', 'v')][starts++];
          if ((await db.text.get('k')) !== undefined) events.push('written');
          if (step === undefined) return;
          faults.crash('app', 100);
          await step().finally(() => events.push('finally'));
        });
      },
    });
    expect(events).toEqual([]);
  });

  test('reject an unknown target', async () => {
    const { message } = await failureOf({ ...calm, run: ({ faults }) => faults.crash('ap', 1) });
    expect(message).toContain("cannot inject a fault into 'ap'; the possible targets are now: m1, leader");
  });
});

describe('a pause', () => {
  test('extends the time limit if it is random', async () => {
    const run: SimulateOptions<void>['run'] = ({ spawn, service }) => {
      const mail = service('mail', { send() {} });
      return spawn('app', () => mail.send());
    };
    const limits = { longestFaultMs: 2_000, timeLimitMs: 2_000 };
    const { virtualMs } = await simulate({ members: 1, seed: 2, faults: ['process-pause'], ...limits, run });
    expect(virtualMs).toBeGreaterThan(2_000);
  });

  /** Returns the longest time by which a process's timer was late when `check` began. */
  async function delayAtCheckMs(options: Omit<SimulateOptions, 'run' | 'check'>): Promise<number> {
    let longestMs = 0;
    await simulate({
      ...calm,
      ...options,
      async run({ spawn }) {
        const last = { tickMs: Date.now() };
        void spawn('app', () => new Promise(() => setInterval(() => (last.tickMs = Date.now()), 10)));
        await sleep(200);
        return last;
      },
      check(_, last) {
        longestMs = Math.max(longestMs, Date.now() - last.tickMs);
      },
    });
    return longestMs;
  }

  test.each([
    ['is extended', 1_000],
    ['ends when a timer is due', 1],
  ])('keeps the order of timers if it %s', async (_, secondPauseMs) => {
    const fired: number[] = [];
    const timer = (ms: number): Promise<unknown> => sleep(ms).then(() => fired.push(ms));
    await simulate({
      ...calm,
      async run({ spawn, faults }) {
        const done = spawn('app', () => Promise.all([100, 300, 500, 700].map(timer)));
        await sleep(50);
        faults.pause('app', 450);
        await sleep(150);
        faults.pause('app', secondPauseMs);
        await done;
      },
    });
    expect(fired).toEqual([100, 300, 500, 700]);
  });

  test('that is random ends before check', async () => {
    expect(await delayAtCheckMs({ seed: 1, seeds: 4, faults: ['process-pause'] })).toBeLessThanOrEqual(10);
  });

  test('of a script lasts into check for exactly its duration', async () => {
    await simulate({
      seeds: 3,
      members: 1,
      faults: ['process-pause'],
      longestFaultMs: 1e9,
      async run({ spawn, faults }) {
        const last = { tickMs: 0 };
        void spawn('app', () => new Promise(() => setInterval(() => (last.tickMs = Date.now()), 10)));
        await sleep(200);
        faults.pause('app', 40_000);
        return { last, pausedMs: Date.now() };
      },
      async check(_, { last, pausedMs }) {
        await sleep(pausedMs + 39_990 - Date.now());
        expect(last.tickMs).toBeLessThanOrEqual(pausedMs);
        await sleep(1_000);
        expect(last.tickMs).toBeGreaterThan(pausedMs);
      },
    });
  });

  test.each([
    [true, (gate: Promise<void>) => gate],
    [false, () => sleep(100)],
  ])('is named in a failure only if a shared promise has defeated it: %s', async (isNamed, wait) => {
    const { message } = await failureOf({
      ...calm,
      async run({ spawn, faults }) {
        const gate = sleep(100);
        const done = spawn('app', async () => await wait(gate));
        await sleep(50);
        faults.pause('app', 1_000);
        await done;
        throw new Error('broken');
      },
    });
    expect(message.includes('app kept running during its pause, because it awaited a promise')).toBe(isNamed);
  });
});

describe('embedded members', () => {
  test.each([1, 3])('hold the data of all stages and processes, with %d of them', async (members) => {
    const texts = warnings();
    await simulate({
      seed: 0,
      embedded: true,
      members,
      setup: ({ db }) => db.json.put('count', 0),
      async run({ spawn }) {
        const count = async ({ db }: ProcessContext<true>): Promise<bigint> => {
          await db.json.update<number>('count', (value) => value! + 1);
          return db.memberId;
        };
        const ids = await Promise.all(Array.from({ length: members }, (_, i) => spawn(`app${i}`, count)));
        expect(new Set(ids).size).toBe(members);
        expect(await spawn('later', count)).toBe(ids[0]);
      },
      check: async ({ db }) => expect(await db.json.get('count')).toBe(members + 1),
    });
    expect(texts).toEqual([]);
  });

  test.each(['app', 'm1'])('go down with their process after a crash of %s, and recover', async (name) => {
    const events: unknown[] = [];
    await simulate({
      ...calm,
      embedded: true,
      run({ spawn, faults }) {
        const startMs = Date.now();
        return spawn('app', async ({ db }) => {
          events.push([await db.text.get('k'), Math.floor((Date.now() - startMs) / 1_000)]);
          if (events.length > 1) return;
          await db.text.put('k', 'acknowledged');
          faults.crash(name, 2_000);
          await db.text.put('k', 'after the crash').finally(() => events.push('finally'));
        });
      },
    });
    expect(events).toEqual([
      [undefined, 0],
      ['acknowledged', 2],
    ]);
  });

  test('crash at crash points without the application noticing, and lose no acknowledged write', async () => {
    const seen = new Set<string>();
    const options: SimulateOptions<number, true> = {
      embedded: true,
      async run({ spawn }) {
        let acknowledged = 0;
        await spawn('app', async ({ db }) => {
          const onProblem = (): unknown => seen.add('a watch failed');
          void (async () => {
            for await (const _ of db.watch('k'));
          })().then(onProblem, onProblem);
          while (acknowledged < 10) await db.text.put(`k${acknowledged}`, '').then(() => acknowledged++, onProblem);
        });
        return acknowledged;
      },
      check: async ({ db }, acknowledged) => expect((await db.text.map('k')).size).toBe(acknowledged),
    };
    const settings = settingsOf(options as SimulateOptions<unknown, boolean>, []);
    const type = processFaults.find(({ name }) => name === 'crash-point')!;
    for (let seed = 1; seed <= 3; seed++) {
      const plan = Array.from({ length: 12 }, (_, id) => ({ id, atMs: 0, type, seed: 100 * seed + id }));
      const { failure, timeline } = await new ScenarioRun(settings, { seed, plan }).execute();
      expect(failure).toBeUndefined();
      for (const { text } of timeline.events()) seen.add(/^(m1 crashes at|app restarts)/.exec(text)?.[1] ?? '');
    }
    expect([...seen].sort()).toEqual(['', 'app restarts', 'm1 crashes at']);
  });

  /** Runs three replicas with the first default plan that has only faults of the named type. */
  async function runWithOnly(name: string, run: SimulateOptions<unknown, true>['run']): Promise<string> {
    const options = { embedded: true, members: 3, longestFaultMs: 5_000, run } as SimulateOptions<unknown, boolean>;
    const settings = settingsOf(options, Object.keys(typeNamesByKind) as FaultKind[]);
    const baseline = await new ScenarioRun(settings, { seed: 0, plan: [] }).execute();
    for (let seed = 1; seed <= settings.seeds; seed++) {
      const plan = planOf(seed, settings, baseline);
      if (plan.some(({ type }) => type.name !== name)) continue;
      const { failure } = await new ScenarioRun(settings, { seed, plan }).execute();
      if (failure !== undefined) return String(failure.error);
    }
    return 'no seed failed';
  }

  test('pause between a read and the code that acts on it', async () => {
    const read = async ({ db }: ProcessContext<true>): Promise<void> => {
      for (let i = 0; i < 5; i++) {
        const startMs = Date.now();
        await db.kv.get('k', { serializable: true });
        if (Date.now() - startMs >= 5_000) throw new Error('the read is stale');
      }
    };
    expect(await runWithOnly('long-pause', ({ spawn }) => spawn('app', read))).toContain('the read is stale');
  });

  test('pause just before a write, and keep the order and the bytes of the calls', async () => {
    const write = async ({ db }: ProcessContext<true>): Promise<void> => {
      const startMs = Date.now();
      const value = Buffer.alloc(1);
      const responses = await Promise.all([1, 2, 3].map((i) => db.kv.put('k', value.fill(i), { prevKv: true })));
      const previous = responses.map(({ prevKv }) => prevKv?.value[0] ?? 0);
      if (Date.now() - startMs >= 5_000) throw new Error(`late writes replaced ${previous}`);
    };
    const failure = await runWithOnly('long-pause', ({ spawn }) => spawn('app', write));
    expect(failure).toContain('late writes replaced 0,1,2');
  });

  test('are partitioned for no longer than longestFaultMs, even if run returns without a quorum', async () => {
    let returnedMs = 0;
    await simulate({
      embedded: true,
      members: 2,
      seeds: 8,
      faults: ['process-partition', 'compaction'],
      longestFaultMs: 300,
      async run({ spawn }) {
        void spawn('watcher', ({ db }) =>
          db
            .watch('k')
            .next()
            .catch(() => new Promise(() => {})),
        );
        await sleep(200);
        returnedMs = Date.now();
      },
      check: () => expect(Date.now() - returnedMs).toBeLessThan(4_000),
    });
  });

  test('make their watchers miss compacted history', async () => {
    const failure = await runWithOnly('missed-history', async ({ spawn }) => {
      void spawn('watcher', async ({ db }) => {
        for await (const _ of db.watch('k'));
      });
      await spawn('writer', async ({ db }) => {
        for (let i = 0; i < 20; i++) await Promise.all([db.text.put('k', '').catch(() => {}), sleep(500)]);
      });
    });
    expect(failure).toMatch(/compacted/);
  });

  test('leave the parameter type of simulate that of a run with clients', () => {
    expectTypeOf<Parameters<typeof simulate>[0]>().toEqualTypeOf<SimulateOptions>();
  });

  test('reject more processes than members', async () => {
    const run = ({ spawn }: RunContext<true>): unknown => ['a', 'b'].map((name) => spawn(name, () => {}));
    await expect(simulate({ seed: 0, embedded: true, run })).rejects.toThrow('cannot spawn b, because with embedded');
  });
});

test('the timeline shows both ends of long values and arguments', async () => {
  const lines = await timelineOf(async ({ db, service }) => {
    const value = `a${'😀'.repeat(100)}z`;
    await db.text.put('k', value);
    await service('mail', { send: (_: string) => {} }).send(value);
  });
  expect(lines.slice(-3, -1)).toEqual([
    expect.stringMatching(/put 'k' = 'a😀{17}…😀{17}z'$/u),
    expect.stringMatching(/mail\.send\('a😀{16}…😀{16}z'\)$/u),
  ]);
});

test('clocks agree by default, and otherwise differ by at most clockSkewMs', async () => {
  const skewsOf = async (options: Partial<SimulateOptions>): Promise<number> => {
    let largestMs = 0;
    await simulate({
      members: 1,
      seeds: 3,
      faults: [],
      ...options,
      async run({ spawn }) {
        const [a, b] = await Promise.all(['a', 'b'].map((name) => spawn(name, () => sleep(10).then(Date.now))));
        largestMs = Math.max(largestMs, Math.abs(a! - b!));
      },
    });
    return largestMs;
  };
  expect(await skewsOf({})).toBe(0);
  expect(await skewsOf({ clockSkewMs: 1_000 })).toSatisfy((ms: number) => ms > 100 && ms <= 1_000);
});

test('the timeline names the author of each write, and hides the keys of a queue', async () => {
  const lines = await timelineOf(async ({ spawn, faults }) => {
    const create = ({ db }: ProcessContext): Promise<unknown> =>
      db.kv.txn({ compare: [compare.version('k', '=', 0)], success: [op.put('k', 'v')] });
    await Promise.all([spawn('a', create), spawn('b', (context) => sleep(50).then(() => create(context)))]);
    await spawn('c', async ({ db }) => {
      await db.text.put('temporary', 'v', { ttl: 2 });
      await new Queue(db, 'mail').add('', { id: 'j' });
    });
    await sleep(5_000);
    await spawn('d', ({ db }) => new Promise((onCompleted) => new Queue(db, 'mail').work(() => {}, { onCompleted })));
    let starts = 0;
    await spawn('e', async ({ db }) => {
      if (++starts > 1) return;
      await db.kv.delete('absent');
      setTimeout(() => faults.crash('e', 100), 1);
      await db.kv.delete('k');
    });
  });
  expect(lines.flatMap((line) => /^revision \d+(.*)/.exec(line)?.[1] ?? [])).toEqual([
    " by a: put 'k' = 'v'",
    " by c: put 'temporary' = 'v'",
    " by c: add job 'j' of queue 'mail'",
    " by lease expiry: delete 'temporary'",
    " by d: claim job 'j' of queue 'mail'",
    " by d: complete job 'j' of queue 'mail'",
    " by e: delete 'k'",
  ]);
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
  [{ clockSkewMs: -1 }, 'clockSkewMs must be an integer from 0'],
  [{ embedded: 'yes' }, "embedded must be true or false, not 'yes'"],
  [{ signal: {} }, 'signal must be an AbortSignal'],
  [{ nodes: 3 }, 'simulate has no option "nodes"'],
])('rejects the options %j', async (options, message) => {
  await expect(simulate({ run: () => {}, ...options } as SimulateOptions)).rejects.toThrow(message);
});
