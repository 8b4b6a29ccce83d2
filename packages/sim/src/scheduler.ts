/**
 * Runs a simulation in virtual time. Events run in a stable order, and all ready promises settle
 * between two events, so a run depends only on its seed. The real clock, timers and Math.random
 * throw while it runs, so an accidental use fails instead of causing flakiness.
 */
import { nextTick } from 'node:process';
import nodeTimers from 'node:timers';
import { enableDebugAsserts, Heap, invariant, nextTurn, SimulatedCrash, type Timer } from '@quorate/base';
import { ProcessEvents } from './process-events.ts';

interface Event {
  readonly timeMs: number;
  /** Breaks ties between events with the same time. */
  readonly sequence: number;
  readonly run: () => void;
  cancelled: boolean;
}

/** Changes process-wide state, and returns a function that restores it. */
export type Override = () => () => void;

/** Captured before a run replaces it. The global may already be a test runner's fake. */
const eventLoop = { soon: nodeTimers.setImmediate };

/** Maximum number of events at one point in time. */
const instantEventsMax = 200_000;

/** Events keep scheduling each other without a delay. */
export class EventLivelock extends Error {}

let isRunning = false;

export class Scheduler {
  readonly processEvents: ProcessEvents = new ProcessEvents();
  #nowMs = 0;
  #sequence = 0;
  #eventCount = 0;
  readonly #heap = new Heap<Event>(before);
  /** The first error that an event threw, other than a simulated crash. */
  #failure: unknown;
  #failed = false;
  readonly #overrides: Override[] = [];
  /** Undo the overrides of the run in progress. */
  #restores: (() => void)[] | undefined;
  /** Replaces the global clock, timers and randomness during a run. By default they throw, as debug assertions do. */
  globals: Override = () => poisonGlobals(enableDebugAsserts((error) => this.fail(error)));

  get nowMs(): number {
    return this.#nowMs;
  }

  /** Number of events that have started. */
  get eventCount(): number {
    return this.#eventCount;
  }

  after(delayMs: number, run: () => void): Timer {
    const event = { timeMs: this.#nowMs + Math.max(0, delayMs), sequence: this.#sequence++, run, cancelled: false };
    this.#heap.push(event);
    return {
      cancel: () => {
        event.cancelled = true;
      },
    };
  }

  /** Resolves after `delayMs` of virtual time. */
  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.after(delayMs, resolve);
    });
  }

  /**
   * Makes {@link run} throw `error`. For invariant violations in code that cannot throw to its
   * caller.
   */
  fail(error: unknown): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#failure = error;
  }

  /** Fails the run with the result of a check, unless that is undefined. */
  report(violation: string | undefined): void {
    if (violation !== undefined) this.fail(new Error(violation));
  }

  /** Applies `override` during every {@link run}, including one that is in progress. */
  whileRunning(override: Override): void {
    this.#overrides.push(override);
    this.#restores?.push(override());
  }

  /**
   * Runs events until `done` returns true or `untilMs` is reached. Rethrows the first error from an
   * event or {@link fail}.
   */
  async run(untilMs: number, done: () => boolean = () => false): Promise<void> {
    // A second run would later restore the overrides of the first.
    invariant(!isRunning, 'two simulations are running concurrently');
    isRunning = true;
    this.#restores = [this.globals, ...this.#overrides].map((override) => override());
    try {
      // Continue in a microtask, which settled() relies on: a tick scheduled from there runs only
      // after all microtasks.
      await nextTurn(eventLoop);
      let instantCount = 0;
      while (!this.#failed && !done()) {
        const event = this.#heap.pop();
        if (event === undefined || event.timeMs > untilMs) {
          if (event !== undefined) this.#heap.push(event);
          this.#nowMs = untilMs;
          break;
        }
        if (event.cancelled) continue;
        invariant(event.timeMs >= this.#nowMs, 'virtual time went backward');
        instantCount = event.timeMs === this.#nowMs ? instantCount + 1 : 0;
        if (instantCount > instantEventsMax)
          this.fail(new EventLivelock('livelock: events keep running, but no time passes'));
        this.#nowMs = event.timeMs;
        this.#eventCount++;
        this.#runEvent(event);
        await settled();
      }
      // Node.js reports unhandled rejections only now, and they belong to this run.
      await nextTurn(eventLoop);
    } finally {
      for (const restore of this.#restores.reverse()) restore();
      this.#restores = undefined;
      isRunning = false;
    }
    if (this.#failed) throw this.#failure;
  }

  #runEvent(event: Event): void {
    try {
      event.run();
    } catch (error) {
      if (!(error instanceof SimulatedCrash)) this.fail(error);
    }
  }
}

/**
 * Resolves once all ready promises have settled: a tick scheduled from a microtask runs after the
 * microtask queue drains. An event loop turn would also work, but its system calls would take half
 * of the simulation's time.
 */
function settled(): Promise<void> {
  return new Promise((resolve) => {
    nextTick(resolve);
  });
}

/** Makes the real clock, timers and Math.random throw. The returned function also calls `onRestore`. */
function poisonGlobals(onRestore: () => void): () => void {
  const forbidden = (name: string) => (): never => {
    throw new Error(`${name} called inside a simulation: take it from the Runtime`);
  };
  const [{ now }, { random }, timers] = [Date, Math, { setTimeout, setInterval, setImmediate }];
  Date.now = forbidden('Date.now');
  Math.random = forbidden('Math.random');
  for (const name of Object.keys(timers)) Reflect.set(globalThis, name, forbidden(name));
  return () => {
    Date.now = now;
    Math.random = random;
    Object.assign(globalThis, timers);
    onRestore();
  };
}

function before(a: Event, b: Event): boolean {
  return a.timeMs < b.timeMs || (a.timeMs === b.timeMs && a.sequence < b.sequence);
}
