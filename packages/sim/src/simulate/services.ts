/** Carries calls from simulated processes to a service, which is a fake of an external system. */
import { inspect } from 'node:util';
import type { Random } from '@quorate/base';
import type { SimApp } from '../apps/sim-app.ts';
import { getOrInsert } from '../cluster/maps.ts';
import type { SimProcess } from '../cluster/process.ts';
import { logUniform } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { EventSource } from '../process-events.ts';
import type { Service } from './options.ts';
import { type CurrentProcess, captureContext, currentProcess } from './process-context.ts';
import { abbreviate } from './timeline.ts';

interface OpenCall {
  readonly caller: CurrentProcess;
  readonly reject: (error: unknown) => void;
  readonly inContext: (run: () => void) => void;
}

type Callback = (...args: unknown[]) => unknown;

/** Maximum latency of a request or a response. */
const latencyMsMax = 10;

/** The caller's object behind each copy that a service has received. */
const originals = new WeakMap<object, object>();
/** The latest call that passed each bound callback. */
const latestCalls = new WeakMap<object, OpenCall>();

export class ServiceNetwork {
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #open = new Set<OpenCall>();
  /** Keeps the identity of each bound argument, which a method such as `unsubscribe` needs. */
  readonly #bound = new WeakMap<CurrentProcess, WeakMap<object, object>>();

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#random = cluster.fork('services');
  }

  /** Returns an object that calls the methods of `methods` and of its nested objects in `host`. */
  connect<Methods extends object>(name: string, methods: Methods, host: SimProcess): Service<Methods> {
    const stubsByTarget = new Map<object, object>();
    const stubsOf = (path: string, target: object): object => {
      const stubs: Record<string, unknown> = {};
      stubsByTarget.set(target, stubs);
      for (const method of methodNamesOf(target)) {
        const invoke = async (args: unknown[]): Promise<unknown> =>
          Reflect.apply(Reflect.get(target, method) as () => unknown, target, args);
        stubs[method] = (...args: unknown[]) => this.#call(`${path}.${method}`, host, invoke, args);
      }
      for (const [key, value] of dataEntriesOf(target)) {
        // Arrays, maps and other built-in objects are the state of the fake.
        if (Object.prototype.toString.call(value) !== '[object Object]') continue;
        const nested = stubsByTarget.get(value as object) ?? stubsOf(`${path}.${key}`, value as object);
        if (Object.keys(nested).length > 0) stubs[key] = nested;
      }
      return stubs;
    };
    const stubs = stubsOf(name, methods);
    if (Object.keys(stubs).length === 0) throw new TypeError(`the service ${inspect(name)} has no methods`);
    return stubs as Service<Methods>;
  }

  /** Fails the open calls of `app`. They still take effect. */
  reset(app: SimApp): void {
    for (const call of this.#open) {
      if (call.caller.app !== app) continue;
      this.#open.delete(call);
      const error = resetError();
      call.caller.process.after(0, () => call.reject(error));
    }
  }

  #call(
    label: string,
    host: SimProcess,
    invoke: (args: unknown[]) => Promise<unknown>,
    args: unknown[],
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const caller = currentProcess.getStore();
      if (caller === undefined) throw new Error(`${label} was called outside the simulation`);
      const call = { caller, reject, inContext: captureContext() };
      const publish = (source: EventSource): boolean => {
        const text = `a ${label} ${source === 'service-read' ? 'response' : source} of ${caller.name}`;
        const { listener } = this.#cluster.scheduler.processEvents;
        return caller.app !== undefined && listener?.({ source, kind: label, text, process: caller.process }) === true;
      };
      const respond = (settle: (outcome: unknown) => void) => (outcome: unknown) => {
        // Any call may have had an effect.
        publish('commit');
        this.#send(() => {
          publish('response');
          if (!this.#open.delete(call)) return;
          // Any response may become stale. A fault that it triggers comes first.
          if (publish('service-read')) caller.process.after(0, () => settle(outcome));
          else caller.process.guard(() => settle(outcome))();
        });
      };
      const deliver = (): void => {
        this.#cluster.trace.add(`${caller.name} calls ${label}(${describeArguments(args)})`);
        const received = caller.app === undefined ? args : args.map((one) => this.#bind(one, call, new Set()));
        host.guard(() => void invoke(received).then(respond(resolve), respond(reject)))();
        publish('request');
      };
      // A process that has just paused or crashed itself is still running, but must not send.
      caller.process.guard(() => {
        this.#open.add(call);
        this.#send(deliver);
      })();
    });
  }

  /** Binds the callbacks in `value` to their caller. Only objects that contain a callback are copied. */
  #bind(value: unknown, call: OpenCall, visited: Set<object>): unknown {
    const bound = getOrInsert(this.#bound, call.caller, () => new WeakMap());
    if (typeof value === 'function') {
      const callback = getOrInsert(bound, value, () => bindToProcess(value as Callback, call.caller.process));
      latestCalls.set(callback, call);
      return callback;
    }
    if (!isPlain(value) || !containsCallback(value)) return value;
    const copy = bound.get(value) ?? (Array.isArray(value) ? [] : {});
    if (visited.has(value)) return copy;
    visited.add(value);
    bound.set(value, copy);
    originals.set(copy, value);
    for (const key of Object.keys(copy)) Reflect.deleteProperty(copy, key);
    for (const [key, item] of Object.entries(value)) Reflect.set(copy, key, this.#bind(item, call, visited));
    return copy;
  }

  #send(deliver: () => void): void {
    this.#cluster.scheduler.after(logUniform(this.#random, 1, latencyMsMax), deliver);
  }
}

/**
 * Makes `callback` run in `owner`. It returns its own result if that is available immediately, and
 * otherwise a promise, which rejects if the process dies first.
 */
function bindToProcess(callback: Callback, owner: SimProcess): Callback {
  const pending = new Set<() => void>();
  owner.onDeath(() => {
    for (const interrupt of pending) interrupt();
  });
  const apply = (_: Callback, self: unknown, args: unknown[]): unknown => {
    let immediate: { readonly value: unknown } | { readonly error: unknown } | undefined;
    let resolve: (value: unknown) => void;
    let reject: (error: unknown) => void;
    const result = new Promise((...settlers) => ([resolve, reject] = settlers));
    const interrupt = (): void => {
      // A service need not wait for its callbacks.
      result.catch(() => {});
      reject(resetError());
    };
    const run = async (): Promise<unknown> => {
      try {
        const value = Reflect.apply(callback, originals.get(self as object) ?? self, args);
        if (!(value instanceof Promise)) immediate = { value };
        return value;
      } catch (error) {
        immediate = { error };
        throw error;
      }
    };
    if (owner.alive) pending.add(interrupt);
    else interrupt();
    const finish = (): boolean => pending.delete(interrupt);
    const { inContext } = latestCalls.get(proxy)!;
    owner.guard(() => inContext(() => void run().then(resolve, reject).then(finish)))();
    if (immediate === undefined) return result;
    result.catch(() => {});
    if ('error' in immediate) throw immediate.error;
    return immediate.value;
  };
  const proxy: Callback = new Proxy(callback, { apply });
  return proxy;
}

function isPlain(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false;
  return Array.isArray(value) || [Object.prototype, null].includes(Object.getPrototypeOf(value));
}

function containsCallback(root: object): boolean {
  const reached = new Set([root]);
  for (const container of reached) {
    for (const [, item] of dataEntriesOf(container)) {
      if (typeof item === 'function') return true;
      if (isPlain(item)) reached.add(item);
    }
  }
  return false;
}

/** Like `Object.entries`, but does not call getters. */
function dataEntriesOf(target: object): [string, unknown][] {
  return Object.keys(target).map((key) => [key, Object.getOwnPropertyDescriptor(target, key)!.value]);
}

function resetError(): Error {
  return Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' });
}

function methodNamesOf(methods: object): string[] {
  const names = new Set<string>();
  for (let owner = methods; owner !== null && owner !== Object.prototype; owner = Object.getPrototypeOf(owner)) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(owner))) {
      if (typeof value === 'function' && name !== 'constructor') names.add(name);
    }
  }
  return [...names];
}

function describeArguments(args: readonly unknown[]): string {
  const options = { depth: 1, breakLength: Infinity, compact: true, maxArrayLength: null, maxStringLength: null };
  return abbreviate(args.map((argument) => inspect(argument, options)).join(', '));
}
