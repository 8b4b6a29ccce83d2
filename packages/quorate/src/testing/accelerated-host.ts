/** Runs handles on a real disk with a clock that jumps ahead, for tests that cover weeks or years. */
import type { Backend } from '@quorate/backend';
import { type Clock, nextTurn, type Timer } from '@quorate/base';
import { nodeClock } from '@quorate/runtime';
import { nodePlatform } from '../node-platform.ts';
import { openOn } from '../open.ts';
import type { OpenOptions } from '../options.ts';
import type { Quorate } from '../quorate.ts';
import type { Platform } from '../replicas/platform.ts';

export class AcceleratedHost {
  readonly #clock = new LeapClock();
  /** The store of the member that started last. */
  #backend: Backend | undefined;

  get fileBytes(): number {
    return this.#backend!.sizeBytes();
  }

  open(options: OpenOptions): Promise<Quorate> {
    const clock = this.#clock;
    const adaptMember: Platform['adaptMember'] = ({ config, runtime }) => {
      const { backends } = runtime;
      const open: typeof backends.open = async (name, reading) => {
        this.#backend = await backends.open(name, reading);
        return this.#backend;
      };
      const exists = (name: string): Promise<boolean> => backends.exists(name);
      const replace = (from: string, to: string): Promise<void> => backends.replace(from, to);
      const remove = (name: string): Promise<void> => backends.remove(name);
      return { config, runtime: { ...runtime, clock, backends: { open, exists, replace, remove } } };
    };
    return openOn({ ...nodePlatform, clock, adaptMember }, options);
  }

  /** Waits for the disk, so that the jump does not make it look stalled, and then advances the clock. */
  async leap(ms: number): Promise<void> {
    await this.#backend!.commit().durable;
    await nextTurn(this.#clock);
    this.#clock.leap(ms);
  }
}

/** The system clock with support for jumps, as after the host was suspended. */
class LeapClock implements Clock {
  readonly #pending = new Set<{ readonly atMs: number; readonly fire: () => void }>();
  #aheadMs = 0;

  nowMs(): number {
    return nodeClock.nowMs() + this.#aheadMs;
  }

  wallMs(): number {
    return nodeClock.wallMs() + this.#aheadMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    const cancel = (): void => {
      timer.cancel();
      this.#pending.delete(pending);
    };
    const fire = (): void => {
      cancel();
      fn();
    };
    const pending = { atMs: this.nowMs() + delayMs, fire };
    const timer = nodeClock.after(delayMs, fire);
    this.#pending.add(pending);
    return { cancel };
  }

  soon(fn: () => void): void {
    nodeClock.soon(fn);
  }

  leap(ms: number): void {
    this.#aheadMs += ms;
    const nowMs = this.nowMs();
    const due = [...this.#pending].filter(({ atMs }) => atMs <= nowMs).sort((a, b) => a.atMs - b.atMs);
    for (const pending of due) if (this.#pending.has(pending)) pending.fire();
  }
}
