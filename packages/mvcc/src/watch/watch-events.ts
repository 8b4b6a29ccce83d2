/**
 * Encodes changes as watch events shared by all watchers. An event is encoded at most twice, with
 * and without the previous record. Watchers that receive only that event share one list, so the
 * response encoder can reuse its output.
 */
import { EventEventType, encodeEvent, readKeyValueCreateRevision } from '@quorate/proto';
import type { Change } from '../types.ts';

/** A change to be delivered to watchers. */
export class WatchEvent {
  readonly change: Change;
  readonly #previous: () => Buffer | undefined;
  #plain: readonly Buffer[] | undefined;
  #withPrevious: readonly Buffer[] | undefined;

  /**
   * `previous` looks up the key's record before the change. It is called lazily and at most once.
   */
  constructor(change: Change, previous: () => Buffer | undefined) {
    this.change = change;
    this.#previous = previous;
  }

  /** Returns the encoded mvccpb.Event in a cached single-element list. */
  alone(withPrevious: boolean): readonly Buffer[] {
    const { type, record } = this.change;
    const number = type === 'put' ? EventEventType.PUT : EventEventType.DELETE;
    if (withPrevious) {
      this.#withPrevious ??= [encodeEvent(number, record, this.#isCreation() ? undefined : this.#previous())];
      return this.#withPrevious;
    }
    this.#plain ??= [encodeEvent(number, record, undefined)];
    return this.#plain;
  }

  /**
   * Returns whether the change creates the key. A key deleted and recreated in one transaction has
   * an earlier record, but it belongs to the previous generation.
   */
  #isCreation(): boolean {
    const { type, record, modRevision } = this.change;
    return type === 'put' && readKeyValueCreateRevision(record) === modRevision;
  }
}

/** The encoded events in order. */
export function encodedEvents(events: readonly WatchEvent[], withPrevious: boolean): readonly Buffer[] {
  if (events.length === 1) return events[0]!.alone(withPrevious);
  return events.map((event) => event.alone(withPrevious)[0]!);
}
