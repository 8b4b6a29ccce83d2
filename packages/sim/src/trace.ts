/**
 * Records all events in order. Two runs of a seed must produce identical traces: a running hash
 * detects any difference, and the last lines help to locate it.
 */
import type { Scheduler } from './scheduler.ts';

/** Number of lines kept for a failure report. */
const tailMax = 200;

export class Trace {
  readonly #scheduler: Scheduler;
  readonly #tail: string[] = [];
  #hash = 0xcbf29ce484222325n;
  #count = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  add(line: string): void {
    const stamped = `${this.#scheduler.nowMs.toFixed(3)} ${line}`;
    this.#hash = fnv(this.#hash, stamped);
    this.#count++;
    this.#tail.push(stamped);
    if (this.#tail.length > tailMax) this.#tail.shift();
  }

  /** The line count and the hash of all lines so far. */
  get digest(): string {
    return `${this.#count}:${this.#hash.toString(16)}`;
  }

  /** The most recent lines. */
  get tail(): readonly string[] {
    return this.#tail;
  }
}

/** Mixes the 32-bit FNV-1a of `text` into a 64-bit hash, which suffices to compare traces. */
function fnv(hash: bigint, text: string): bigint {
  let low = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) low = Math.imul(low ^ text.charCodeAt(i), 0x01000193);
  return BigInt.asUintN(64, (hash ^ BigInt(low >>> 0)) * 0x100000001b3n);
}
