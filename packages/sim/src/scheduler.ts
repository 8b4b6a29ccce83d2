/**
 * The clock of simulations: virtual time. One queue of events in a stable order; between two
 * events every promise that can settle does, so that the whole simulation is a function of its
 * seed. Real time, chance and timers are poisoned while it runs: a slip is an error, not a flake.
 */
import { nextTick } from 'node:process';
import { type Clock, Heap, invariant, SimulatedCrash, type Timer } from '@quorate/base';

interface Event {
  readonly timeMs: number;
  /** Order among events of the same time. */
  readonly sequence: number;
  readonly run: () => void;
  cancelled: boolean;
}

/** Taken before the globals are poisoned. */
const nextLoop = setImmediate;

export class Scheduler {
  #nowMs = 0;
  #sequence = 0;
  readonly #heap = new Heap<Event>(before);
  /** Called with anything an event threw that is not a simulated crash. */
  #failure: unknown;
  #failed = false;

  get nowMs(): number {
    return this.#nowMs;
  }

  /** Events still to come, cancelled ones included. */
  get pendingCount(): number {
    return this.#heap.size;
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
   * Makes {@link run} throw `error`: an invariant of the simulation failed somewhere that cannot
   * throw to its caller.
   */
  fail(error: unknown): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#failure = error;
  }

  /**
   * Runs events until `done` holds or `untilMs` is reached. Throws what any event or {@link fail}
   * reported.
   */
  async run(untilMs: number, done: () => boolean = () => false): Promise<void> {
    const restore = poisonGlobals();
    try {
      // From here on everything follows from a promise, as settled() needs it: a tick asked for
      // there waits for all promises.
      await new Promise<void>((resolve) => {
        nextLoop(resolve);
      });
      while (!this.#failed && !done()) {
        const event = this.#heap.pop();
        if (event === undefined || event.timeMs > untilMs) {
          if (event !== undefined) this.#heap.push(event);
          this.#nowMs = untilMs;
          break;
        }
        if (event.cancelled) continue;
        invariant(event.timeMs >= this.#nowMs, 'virtual time went back');
        this.#nowMs = event.timeMs;
        this.#runEvent(event);
        await settled();
      }
    } finally {
      restore();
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
 * Resolves when every other promise that can settle has. What a promise leaves to the next tick is
 * run when no promise is left to run; a turn of the event loop would do as well, at the price of
 * its system calls, which took half of the time of a simulation.
 */
function settled(): Promise<void> {
  return new Promise((resolve) => {
    nextTick(resolve);
  });
}

/** A member's clock: its timers die with the process, and a paused process finds them late. */
export function clockOf(scheduler: Scheduler, guard: (run: () => void) => () => void): Clock {
  return {
    nowMs: () => scheduler.nowMs,
    wallMs: () => epochMs + scheduler.nowMs,
    after: (delayMs, run) => scheduler.after(delayMs, guard(run)),
    soon: (run) => {
      scheduler.after(0, guard(run));
    },
  };
}

/** The wall clock's reading at the start of every simulation. */
const epochMs = 1_700_000_000_000;

let isPoisoned = false;

/**
 * Returns how to undo it. One simulation runs at a time: a second would save the poison of the
 * first, and leave that behind.
 */
function poisonGlobals(): () => void {
  invariant(!isPoisoned, 'two simulations run at a time');
  isPoisoned = true;
  const slip = (name: string) => (): never => {
    throw new Error(`${name} called inside a simulation: take it from the Runtime`);
  };
  const saved = { now: Date.now, random: Math.random, setTimeout, setInterval, setImmediate };
  Date.now = slip('Date.now');
  Math.random = slip('Math.random');
  const timers = globalThis as unknown as Record<string, unknown>;
  for (const name of ['setTimeout', 'setInterval', 'setImmediate']) timers[name] = slip(name);
  return () => {
    isPoisoned = false;
    Date.now = saved.now;
    Math.random = saved.random;
    timers['setTimeout'] = saved.setTimeout;
    timers['setInterval'] = saved.setInterval;
    timers['setImmediate'] = saved.setImmediate;
  };
}

function before(a: Event, b: Event): boolean {
  return a.timeMs < b.timeMs || (a.timeMs === b.timeMs && a.sequence < b.sequence);
}
