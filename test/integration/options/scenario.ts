/** Calls a function against a fake cluster on virtual time, and records everything that it does. */
import { inspect } from 'node:util';
import { SeededRandom } from '@quorate/base';
import type { Client } from '@quorate/client';
import { replaceSystem, type System } from '@quorate/client/internal';
import { MiniCluster } from '@quorate/client/testing';

/** What a function under test works with. The store has the keys `k` and `k2`. */
export interface World {
  readonly cluster: MiniCluster;
  readonly db: Client;
}

export interface PublicFunction {
  /** Valid options, if the function needs any. */
  readonly required?: object;
  /** Numeric options that cannot be combined with the others of this call. */
  readonly conflicting?: readonly string[];
  /** True if a callback returns the options, so that they are read after the call. */
  readonly isFromCallback?: boolean;
  /** Returns the call, whose synchronous part passes the options to the function under test. */
  prepare(world: World): ((options: never) => unknown) | Promise<(options: never) => unknown>;
}

export interface Observation {
  /** Requests, timers and warnings, in order. */
  readonly effects: readonly string[];
  /** The result or the error. */
  readonly outcome: string;
  /** Options that were read again, or after the call had returned. */
  readonly rawReads: readonly string[];
}

const latencyMs = 1;
/** Covers the first run of a schedule, and the first poll of a worker. */
const durationMs = 1_100;

/** Runs `fn` with `options`. `onRead` is called whenever it reads one of them. */
export async function observe(
  fn: PublicFunction,
  options: object,
  onRead: (name: string) => void = () => {},
): Promise<Observation> {
  const effects: string[] = [];
  const restoreSystem = replaceSystem(seededSystem(effects));
  const cluster = recordingCluster(effects);
  const db = cluster.client();
  try {
    const call = await cluster.clock.settle(Promise.resolve(fn.prepare({ cluster, db })));
    const [read, rawReads] = [new Set<string>(), new Set<string>()];
    let hasReturned = false;
    const spy = new Proxy(options, {
      get(target, name) {
        if (typeof name === 'string') {
          (hasReturned || read.has(name) ? rawReads : read).add(name);
          onRead(name);
        }
        return Reflect.get(target, name);
      },
    });
    let outcome = 'pending';
    resultOf(() => call(spy as never)).then(
      (result) => (outcome = inspect(result, { depth: 4, sorted: true })),
      (error) => (outcome = String(error)),
    );
    hasReturned = fn.isFromCallback !== true;
    await cluster.clock.settle(new Promise<void>((resolve) => cluster.clock.after(durationMs, resolve)));
    return { effects: [...effects], outcome, rawReads: [...rawReads] };
  } finally {
    db.close();
    // Background work must end before the next run replaces the system.
    await cluster.clock.run(0);
    restoreSystem();
  }
}

/** Awaits the result of a call. Of an iterable, it returns the first item. */
async function resultOf(call: () => unknown): Promise<unknown> {
  const result = (await call()) as Partial<AsyncIterable<unknown>> | undefined;
  return result?.[Symbol.asyncIterator]?.().next() ?? result;
}

function recordingCluster(effects: string[]): MiniCluster {
  const cluster = new MiniCluster();
  cluster.put('k', '1');
  cluster.put('k2', '2');
  const { clock, network } = cluster;
  const { serveUnary, serveStream } = network;
  const after = clock.after.bind(clock);
  clock.after = (delayMs, fn) => {
    effects.push(`timer ${typeof delayMs} ${delayMs}`);
    return after(delayMs, fn);
  };
  network.serveUnary = async (endpoint, path, request) => {
    const { timeoutMs, metadata } = network.seen.at(-1)!.attempt;
    effects.push(JSON.stringify([endpoint, path, request.toString('latin1'), timeoutMs, metadata]));
    await new Promise<void>((resolve) => after(latencyMs, resolve));
    return serveUnary(endpoint, path, request);
  };
  network.serveStream = (stream) => {
    serveStream(stream);
    const { onRequest, path, attempt } = stream;
    stream.onRequest = (request) => {
      effects.push(JSON.stringify([path, request.toString('latin1'), attempt.metadata]));
      onRequest(request);
    };
  };
  return cluster;
}

function seededSystem(effects: string[]): System {
  const random = new SeededRandom(1);
  const randomBytes = (size: number): Buffer => Buffer.from(Array.from({ length: size }, () => random.below(256)));
  return {
    random,
    randomBytes,
    randomUuid: () => randomBytes(16).toString('hex'),
    hostname: () => 'host',
    pid: 1,
    stackOf: (error) => error.stack,
    observesGc: false,
    warn: (text) => effects.push(`warning ${text}`),
    throwUncaught: (error) => effects.push(`uncaught ${error}`),
  };
}
