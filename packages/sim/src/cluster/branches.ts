/**
 * Tracks the histories that forced recoveries split a cluster into. They share the cluster ID but
 * reuse terms, indexes and revisions, so members are compared only within their branch.
 */
import type { MemberId } from '@quorate/base';
import type { Message } from '@quorate/proto';

export class Branches {
  readonly #branches = new Map<MemberId, number>();
  #current = 0;

  /** Returns the number of forced recoveries in the history of a member. */
  of(id: MemberId): number {
    return this.#branches.get(id) ?? this.#current;
  }

  /** Whether a forced recovery has left the member behind. */
  isSuperseded(id: MemberId | undefined): boolean {
    return id !== undefined && this.of(id) !== this.#current;
  }

  /** Starts the branch that counts from now on, with `survivor` as its only member. */
  fork(survivor: MemberId): void {
    this.#branches.set(survivor, ++this.#current);
  }

  /** Assigns a new member to the branch of the first one that contacts it. */
  sent({ from, to }: Message): void {
    if (!this.#branches.has(to)) this.#branches.set(to, this.of(from));
  }
}
