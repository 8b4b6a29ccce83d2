/**
 * Measures how long each member has been disconnected. Followers track it too, so that a leader
 * change does not restart a wait. It counts ticks, so a pause of this process adds nothing.
 */
import type { MemberId } from '@quorate/base';
import type { Consensus, LiveState, MemberConfig, Runtime } from '@quorate/server';

export interface AbsenceTrackerOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly memberId: MemberId;
  readonly consensus: Consensus;
  readonly live: LiveState;
}

export class AbsenceTracker {
  readonly #options: AbsenceTrackerOptions;
  #absentMs = new Map<MemberId, number>();

  constructor(options: AbsenceTrackerOptions) {
    this.#options = options;
    options.consensus.onTick(() => this.#tick());
  }

  /** Whether any member was disconnected at the last tick. */
  get isAnyAbsent(): boolean {
    return this.#absentMs.size > 0;
  }

  /** Returns how long the member has been disconnected, or undefined if it is connected. */
  absentMs(id: MemberId): number | undefined {
    return this.#isConnected(id) ? undefined : (this.#absentMs.get(id) ?? 0);
  }

  #tick(): void {
    const { config, live } = this.#options;
    if (!live.isServing) return;
    const absent = live.state.members.records().filter(({ id }) => !this.#isConnected(id));
    this.#absentMs = new Map(absent.map(({ id }) => [id, (this.#absentMs.get(id) ?? 0) + config.heartbeatMs]));
  }

  #isConnected(id: MemberId): boolean {
    const { memberId, runtime } = this.#options;
    return id === memberId || runtime.peers.connectedSinceMs(id) !== undefined;
  }
}
