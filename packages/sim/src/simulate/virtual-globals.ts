/**
 * Puts the timers, clocks and random numbers of Node.js on virtual time and the seed. Only code in
 * a simulated process is affected; all other code gets the original functions.
 */
import crypto from 'node:crypto';
import { EventEmitter, on } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import { performance } from 'node:perf_hooks';
import nodeProcess from 'node:process';
import timers from 'node:timers';
import timerPromises from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Clock, Timer } from '@quorate/base';
import { randomFraction, system } from '@quorate/client/internal';
import { Patches, replacements } from './patches.ts';
import { type CurrentProcess, currentProcess, keepContext, outsideProcesses } from './process-context.ts';

type Callback = (...args: unknown[]) => void;
type TimerOptions = { readonly signal?: AbortSignal } | undefined;
type RandomTarget = ArrayBuffer | ArrayBufferView;

/** Node.js replaces a longer delay with 1 ms. */
const delayMsMax = 2 ** 31 - 1;

const mockable = (): Record<string, object> => ({
  'Date.now': Date.now,
  'performance.now': performance.now,
  'Math.random': Math.random,
  'crypto.randomUUID': crypto.webcrypto.randomUUID,
  'randomUUID of node:crypto': crypto.randomUUID,
});
const unmocked = mockable();

/** Throws on Bun, or if fake timers have replaced a global that cannot be virtualized again. */
export function checkGlobals(): void {
  if ('Bun' in globalThis)
    throw new Error('simulate is not supported on Bun, which lacks the promise hooks of node:v8; use Node.js');
  const hasRealIntl = Object.getOwnPropertyDescriptor(Intl.DateTimeFormat.prototype, 'format')?.get !== undefined;
  // The scheduler depends on nextTick. The fakes of Jest, Vitest and Sinon refer to their clock.
  if (hasRealIntl && !('clock' in nodeProcess.nextTick)) return;
  throw new Error(
    'simulate cannot run while fake timers are active, because it installs its own virtual clock; ' +
      'restore the real timers first, for example with vi.useRealTimers() or jest.useRealTimers()',
  );
}

/** Names the mocks of clocks and randomness, which a simulation replaces so that its seeds replay. */
export function replacedMocks(): string[] {
  // Restoring a mock that was installed during a simulation brings back the virtual function.
  const isMock = (name: string, value: object): boolean => value !== unmocked[name] && !replacements.has(value);
  return Object.entries(mockable()).flatMap(([name, value]) => (isMock(name, value) ? [name] : []));
}

/** Replaces the globals and module exports, and returns a function that restores them. */
export function virtualizeGlobals(): () => void {
  const patches = new Patches();
  replaceTimers(patches);
  replaceClocks(patches);
  replaceRandomness(patches);
  // A test runner's console uses real timers and I/O, which must not count as the process's own.
  for (const name of ['debug', 'dir', 'error', 'info', 'log', 'table', 'trace', 'warn'] as const) {
    const method: unknown = Reflect.get(console, name);
    if (typeof method !== 'function') continue;
    patches.set(console, name, (...args: unknown[]) => outsideProcesses(() => method.apply(console, args)));
  }
  syncBuiltinESMExports();
  return () => {
    patches.restore();
    syncBuiltinESMExports();
  };
}

/** Puts the timers of each simulated process on its clock. The caller must sync the ESM exports. */
export function replaceTimers(patches: Patches): void {
  const active = new Map<number, VirtualTimer>();
  let timerCount = 0;
  const start = ({ clock }: CurrentProcess, kind: TimerKind, run: Callback, delayMs: number, args: unknown[]) => {
    if (typeof run !== 'function') throw new TypeError('the callback of a timer must be a function');
    const fire = keepContext(() => run.apply(timer, args));
    const timer: VirtualTimer = new VirtualTimer({ clock, kind, id: ++timerCount, active, delayMs, run: fire });
    return timer;
  };
  const clear = (_: CurrentProcess, timer: unknown): void => active.get(Number(timer))?.close();
  patches.replace(timerPromises.scheduler, {
    wait: ({ clock }, ms: number, options: TimerOptions) => wait(clock, ms, undefined, options),
    yield: ({ clock }) => wait(clock, 0, undefined, undefined),
  });
  patches.replace(timerPromises, {
    setTimeout: ({ clock }, ms: number, value: unknown, options: TimerOptions) => wait(clock, ms, value, options),
    setImmediate: ({ clock }, value: unknown, options: TimerOptions) => wait(clock, 0, value, options),
    setInterval: async function* (current, ms: number, value: unknown, options: TimerOptions) {
      const ticks = new EventEmitter();
      const timer = start(current, 'interval', () => ticks.emit('tick'), ms, []);
      const signal = options?.signal;
      const stop = new AbortController();
      let abort!: (event: Event) => void;
      // Unlike the native promises of `on`, this one is guarded when another process settles it.
      void new Promise((resolve) => (abort = resolve)).then(() => stop.abort(signal?.reason));
      if (signal?.aborted === true) stop.abort(signal.reason);
      signal?.addEventListener('abort', abort);
      try {
        for await (const _ of on(ticks, 'tick', { signal: stop.signal })) yield value;
      } finally {
        signal?.removeEventListener('abort', abort);
        timer.close();
      }
    },
  });
  for (const owner of [globalThis, timers]) {
    patches.replace(owner, {
      setTimeout: (current, run: Callback, ms: number, ...args: unknown[]) => start(current, 'timeout', run, ms, args),
      setInterval: (current, run: Callback, ms: number, ...args: unknown[]) =>
        start(current, 'interval', run, ms, args),
      setImmediate: (current, run: Callback, ...args: unknown[]) => start(current, 'immediate', run, 0, args),
      clearTimeout: clear,
      clearInterval: clear,
      clearImmediate: clear,
    });
    for (const name of ['setTimeout', 'setImmediate'] as const)
      Object.assign(owner[name], { [promisify.custom]: timerPromises[name] });
  }
  patches.replace(AbortSignal, { timeout: timeoutSignal });
}

function replaceClocks(patches: Patches): void {
  patches.replace(Date, { now: ({ clock }) => clock.wallMs() });
  const argumentsOf = (args: unknown[]): unknown[] => (args.length === 0 ? [Date.now()] : args);
  patches.set(
    globalThis,
    'Date',
    new Proxy(Date, {
      construct: (target, args, subclass) => Reflect.construct(target, argumentsOf(args), subclass),
      apply: (target) => String(new target(Date.now())),
    }),
  );
  patches.replace(performance, { now: ({ clock }) => clock.nowMs() });
  const { timeOrigin } = performance;
  patches.define(performance, 'timeOrigin', {
    get: () => {
      const clock = currentProcess.getStore()?.clock;
      return clock === undefined ? timeOrigin : clock.wallMs() - clock.nowMs();
    },
  });
  replaceDateFormats(patches);
  const nanos = ({ clock }: CurrentProcess): number => Math.round(clock.nowMs() * 1e6);
  const { bigint } = nodeProcess.hrtime;
  patches.replace(nodeProcess, {
    uptime: ({ clock }) => clock.nowMs() / 1_000,
    hrtime: (current, [seconds, rest]: [number, number] = [0, 0]) => {
      const elapsed = nanos(current) - seconds * 1e9 - rest;
      return [Math.floor(elapsed / 1e9), elapsed % 1e9];
    },
  });
  patches.replace(Object.assign(nodeProcess.hrtime, { bigint }), { bigint: (current) => BigInt(nanos(current)) });
}

/** Without an argument, a formatter reads the real clock. */
function replaceDateFormats(patches: Patches): void {
  const { prototype } = Intl.DateTimeFormat;
  const { formatToParts } = prototype;
  const boundFormat = Object.getOwnPropertyDescriptor(prototype, 'format')!.get!;
  patches.define(prototype, 'format', {
    get(this: Intl.DateTimeFormat) {
      const format = boundFormat.call(this) as Intl.DateTimeFormat['format'];
      return (date: Date | number = Date.now()) => format(date);
    },
  });
  patches.set(prototype, 'formatToParts', function (this: Intl.DateTimeFormat, date: Date | number = Date.now()) {
    return formatToParts.call(this, date);
  });
}

function replaceRandomness(patches: Patches): void {
  const randomUUID = (): string => system().randomUuid();
  /** Returns `value`, or passes it to a Node.js callback. */
  const respond = ({ clock }: CurrentProcess, value: unknown, callback: unknown): unknown =>
    typeof callback === 'function' ? clock.soon(() => callback(null, value)) : value;
  patches.replace(Math, { random: randomFraction });
  patches.replace(crypto, {
    randomUUID,
    randomBytes: (current, size: number, callback: unknown) => respond(current, system().randomBytes(size), callback),
    randomFillSync: (_, target: RandomTarget, offset?: number, size?: number) => fillRandomly(target, offset, size),
    randomFill: (current, target: RandomTarget, ...args: unknown[]) =>
      respond(current, fillRandomly(target, ...(args.slice(0, -1) as number[])), args.at(-1)),
    randomInt: (current, ...args: unknown[]) => {
      const [max, min = 0] = args.filter((argument) => typeof argument === 'number').reverse();
      return respond(current, min + Math.floor(randomFraction() * (max! - min)), args.at(-1));
    },
  });
  patches.replace(crypto.webcrypto, {
    randomUUID,
    getRandomValues: (_, view: ArrayBufferView) => fillRandomly(view),
  });
}

/** `offset` and `size` count the elements of `target`. */
function fillRandomly(target: RandomTarget, offset = 0, size?: number): RandomTarget {
  const view = ArrayBuffer.isView(target) ? target : new Uint8Array(target);
  const { BYTES_PER_ELEMENT: width = 1 } = view as Partial<Uint8Array>;
  const end = size === undefined ? undefined : (offset + size) * width;
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength).subarray(offset * width, end);
  bytes.set(system().randomBytes(bytes.length));
  return target;
}

function timeoutSignal({ clock }: CurrentProcess, delayMs: number): AbortSignal {
  const abort = new AbortController();
  clock.after(delayMs, () => abort.abort(new DOMException('The operation was aborted due to timeout', 'TimeoutError')));
  return abort.signal;
}

function wait(clock: Clock, delayMs: number, value: unknown, { signal }: TimerOptions = {}): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      timer.cancel();
      const error = new Error('The operation was aborted', { cause: signal?.reason });
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }));
    };
    const timer = clock.after(validDelayMs(delayMs), () => {
      signal?.removeEventListener('abort', abort);
      resolve(value);
    });
    if (signal?.aborted === true) abort();
    else signal?.addEventListener('abort', abort, { once: true });
  });
}

function validDelayMs(delayMs: number): number {
  return delayMs >= 1 && delayMs <= delayMsMax ? Number(delayMs) : 1;
}

type TimerKind = 'timeout' | 'interval' | 'immediate';

interface TimerParts {
  readonly clock: Clock;
  readonly kind: TimerKind;
  readonly id: number;
  /** The timers that can be cleared, by ID. */
  readonly active: Map<number, VirtualTimer>;
  readonly delayMs: number;
  readonly run: () => void;
}

/** Has the methods of a Node.js `Timeout`. */
class VirtualTimer {
  readonly #parts: TimerParts;
  #timer: Timer | undefined;
  #hasRef = true;
  #isClosed = false;

  constructor(parts: TimerParts) {
    this.#parts = parts;
    this.refresh();
  }

  refresh(): this {
    const { clock, kind, id, active, delayMs, run } = this.#parts;
    if (this.#isClosed) return this;
    const fire = (): void => {
      if (this.#isClosed) return;
      if (kind === 'interval') this.refresh();
      else active.delete(id);
      run();
    };
    this.#timer?.cancel();
    active.set(id, this);
    if (kind === 'immediate') clock.soon(fire);
    else this.#timer = clock.after(validDelayMs(delayMs), fire);
    return this;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#parts.active.delete(this.#parts.id);
  }

  ref(): this {
    this.#hasRef = true;
    return this;
  }

  unref(): this {
    this.#hasRef = false;
    return this;
  }

  hasRef(): boolean {
    return this.#hasRef;
  }

  [Symbol.toPrimitive](): number {
    return this.#parts.id;
  }

  [Symbol.dispose](): void {
    this.close();
  }
}
