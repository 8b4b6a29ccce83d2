/**
 * Tracks whether one process delivered a member's whole log while it led one term. The log is then a
 * prefix of that leader's, which needs no run IDs. See docs/internals/fleet.md.
 */
import type { Clock, MemberId } from '@quorate/base';
import type { Message } from '@quorate/proto';

/** How long the last message of a leader counts as evidence. Its volume could be restored afterward. */
const evidenceTtlMs = 5_000;

export class LogSource {
  readonly #clock: Pick<Clock, 'nowMs'>;
  /** The number of connections that have been made to each peer. */
  readonly #connections = new Map<MemberId, number>();
  #source: 'none' | 'several' | { readonly leader: MemberId; readonly term: number; heardMs: number };

  /** `isNew` says that no leader has appended to the log yet. */
  constructor(clock: Pick<Clock, 'nowMs'>, isNew: boolean) {
    this.#clock = clock;
    this.#source = isNew ? 'none' : 'several';
  }

  /** The leader that delivered the whole log, if there is one and it has sent a message recently. */
  get soleLeader(): MemberId | undefined {
    const source = this.#source;
    if (typeof source === 'string' || this.#clock.nowMs() - source.heardMs > evidenceTtlMs) return undefined;
    // A second connection may lead to a restored copy of the leader, which can lead the same term again.
    return this.#connections.get(source.leader) === 1 ? source.leader : undefined;
  }

  connected(peer: MemberId): void {
    this.#connections.set(peer, (this.#connections.get(peer) ?? 0) + 1);
  }

  /** Records that a leader, which may be this member, can append to the log. */
  follow({ from, term }: Pick<Message, 'from' | 'term'>): void {
    if (this.#source === 'none') this.#source = { leader: from, term, heardMs: 0 };
    const source = this.#source;
    if (source !== 'several' && source.leader === from && source.term === term) source.heardMs = this.#clock.nowMs();
    else this.#source = 'several';
  }
}
