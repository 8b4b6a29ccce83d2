/**
 * An in-memory store that records a client history with overlapping calls, some without a response.
 * A test can change its state directly to simulate a bug.
 */
import { type Random, SeededRandom } from '@quorate/base';
import { type Call, type CallResult, History, type Run, type StoredValue } from '@quorate/checker';

const keys = ['a', 'b', 'c'];
/** Maximum time between a call's linearization point and its invocation or response. */
const spreadMs = 4;

export class SeenStore {
  readonly #calls = new History();
  readonly #random: Random;
  #state: ReadonlyMap<string, StoredValue> = new Map();
  /** Every past value of each key, used to generate stale compare-and-swap calls. */
  readonly #past = new Map<string, StoredValue[]>();
  #revision = 1;
  #nowMs = spreadMs;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
  }

  get run(): Run {
    const end = { lastRevision: this.#revision, kvs: undefined };
    return { calls: this.#calls, firstRevision: 2, watches: [], holds: [], leases: [], end };
  }

  /** An immutable snapshot of the state, which a test can restore later. */
  get state(): ReadonlyMap<string, StoredValue> {
    return this.#state;
  }

  set state(state: ReadonlyMap<string, StoredValue>) {
    this.#state = state;
  }

  /** The revision of the next write. */
  get nextRevision(): number {
    return this.#revision + 1;
  }

  /** Runs `count` random, overlapping calls. */
  live(count: number): void {
    for (let i = 0; i < count; i++) {
      const hasResponse = this.#random.below(20) > 0;
      const isLost = !hasResponse && this.#random.below(2) === 0;
      const [call, invokeMs] = [this.#draw(), this.#nowMs - this.#random.below(spreadMs)];
      const operation = this.#calls.begin(call, invokeMs);
      const response = isLost ? undefined : this.#carryOut(call);
      const returnMs = this.#nowMs + this.#random.below(spreadMs);
      if (hasResponse) this.#calls.end(operation, { at: 'ok', result: response! }, returnMs);
      this.#nowMs++;
    }
  }

  /** Runs a call that overlaps no other call. */
  call(call: Call): void {
    this.#nowMs += 2 * spreadMs;
    const operation = this.#calls.begin(call, this.#nowMs);
    this.#calls.end(operation, { at: 'ok', result: this.#carryOut(call) }, this.#nowMs + 1);
    this.#nowMs += 2 * spreadMs;
  }

  #draw(): Call {
    const key = keys[this.#random.below(keys.length)]!;
    const value = String(this.#calls.operations.length);
    const dice = this.#random.below(10);
    if (dice < 3) return { kind: 'put', key, value };
    if (dice < 6) return { kind: 'get', key, serializable: false };
    if (dice < 7) return { kind: 'delete', key };
    const past = this.#past.get(key) ?? [];
    const held = this.#random.below(2) === 0 ? this.#state.get(key) : past[this.#random.below(past.length + 1)];
    return { kind: 'swap', key, expectModRevision: held?.modRevision ?? 0, expected: held?.value, value };
  }

  #carryOut(call: Call): CallResult {
    const held = this.#state.get(call.key);
    switch (call.kind) {
      case 'put':
        return { kind: 'put', revision: this.#write(call.key, call.value) };
      case 'delete':
        if (held === undefined) return { kind: 'delete', revision: this.#revision, deleted: 0 };
        return { kind: 'delete', revision: this.#write(call.key, undefined), deleted: 1 };
      case 'swap': {
        const succeeded = (held?.modRevision ?? 0) === call.expectModRevision;
        if (succeeded) this.#write(call.key, call.value);
        return { kind: 'swap', revision: this.#revision, succeeded };
      }
      case 'get':
        return { kind: 'get', revision: this.#revision, found: held };
      default:
        throw new Error(`unsupported call: ${call.kind}`);
    }
  }

  #write(key: string, value: string | undefined): number {
    const state = new Map(this.#state);
    this.#revision++;
    if (value === undefined) {
      state.delete(key);
    } else {
      const held = { value, modRevision: this.#revision };
      state.set(key, held);
      this.#past.set(key, [...(this.#past.get(key) ?? []), held]);
    }
    this.#state = state;
    return this.#revision;
  }
}
