/**
 * Counts heartbeats that the leader sends more than two intervals after the previous one, as etcd
 * does. This is an early sign of a slow disk or CPU, which can eventually trigger an election.
 */
import type { Clock, Counter, MemberId, Meter } from '@quorate/base';
import { type Message, MessageType } from '@quorate/proto';

export interface LateHeartbeatsOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly meter: Meter;
  /** `--heartbeat-interval` */
  readonly heartbeatMs: number;
}

export class LateHeartbeats {
  readonly #clock: Pick<Clock, 'nowMs'>;
  readonly #limitMs: number;
  readonly #failures: Counter;
  /** Time of the last heartbeat to each follower since the last leader change. */
  readonly #sentMs = new Map<MemberId, number>();

  constructor({ clock, meter, heartbeatMs }: LateHeartbeatsOptions) {
    this.#clock = clock;
    this.#limitMs = 2 * heartbeatMs;
    this.#failures = meter.counter({
      name: 'etcd_server_heartbeat_send_failures_total',
      help: 'Heartbeats that this leader sent more than two heartbeat intervals after the previous one.',
    });
  }

  /** Records the heartbeats among the outgoing `messages`. */
  sent(messages: readonly Message[]): void {
    for (const { type, to } of messages) {
      if (type !== MessageType.MSG_HEARTBEAT) continue;
      const nowMs = this.#clock.nowMs();
      const beforeMs = this.#sentMs.get(to);
      if (beforeMs !== undefined && nowMs - beforeMs > this.#limitMs) this.#failures.add();
      this.#sentMs.set(to, nowMs);
    }
  }

  /** Resets the send times, so that the gap across a leader change is not counted as late. */
  leaderChanged(): void {
    this.#sentMs.clear();
  }
}
