/**
 * Keeps the peer port, which bypasses authentication, from being more open than the client ports.
 *
 * Invariant: unless the operator trusts the network, no member keeps running with a peer port that
 * admits another host whom its client ports keep out. If the port admits such users only from this
 * host, it serves them nothing but cluster information while the member is alone and expects no others.
 *
 * The transport checks the settings before it listens. This guard adds what depends on replicated
 * state: authentication and the member list.
 */
import { formatId, type MemberId } from '@quorate/base';
import { Status } from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import { StartError } from '../common/start-error.ts';
import type { MemberConfig } from '../config.ts';
import type { ReadIndex } from '../consensus/read-index.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';

export interface PeerPortGuardOptions {
  readonly memberId: MemberId;
  readonly config: Pick<MemberConfig, 'discovery' | 'initialCluster'>;
  readonly runtime: Pick<Runtime, 'peers' | 'onFatal'>;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  readonly live: Pick<LiveState, 'current' | 'state'>;
}

export class PeerPortGuard {
  readonly #options: PeerPortGuardOptions;

  constructor(options: PeerPortGuardOptions) {
    this.#options = options;
  }

  /**
   * Whether the member rejects all peers. A port that is only as open as a client port stays open,
   * because a leader's messages are how a copy from before the cluster grew learns that it is outdated.
   */
  get isClosed(): boolean {
    const { memberId, config, runtime, live } = this.#options;
    const state = live.current;
    if (state === undefined || config.discovery !== undefined || config.initialCluster.length > 1) return false;
    if (runtime.peers.exposure?.(state.auth.enabled) === undefined) return false;
    return state.members.has(memberId) && state.members.records().length === 1;
  }

  /** Throws StartError if the port would bypass the stored authentication. Call it before serving peers. */
  assertMayStart(): void {
    const problem = this.#currentProblem();
    if (problem !== undefined) throw new StartError(problem);
  }

  /** Throws StatusError if authentication would stop this member, or one that is connected to it. */
  assertMayEnableAuth(): void {
    const { runtime, live } = this.#options;
    const exposure = runtime.peers.exposure?.(true);
    if (exposure?.to === 'network') throw new StatusError(Status.FAILED_PRECONDITION, exposure.problem);
    for (const { id, name } of live.state.members.records()) {
      const problem = runtime.peers.authProblemOf?.(id) ?? '';
      if (problem !== '')
        throw new StatusError(Status.FAILED_PRECONDITION, `member ${name || formatId(id)}: ${problem}`);
    }
  }

  /** Stops a running member that has received authentication through the log or a snapshot. */
  authChanged(): void {
    if (this.#currentProblem() === undefined) return;
    const { runtime, reads } = this.#options;
    // A later entry may disable it again. Without a leader to tell, the member stops anyway.
    reads.confirm(() => {
      const problem = this.#currentProblem();
      if (problem !== undefined) runtime.onFatal(new StartError(problem));
    });
  }

  #currentProblem(): string | undefined {
    const { runtime, live } = this.#options;
    const exposure = runtime.peers.exposure?.(live.current?.auth.enabled === true);
    return exposure?.to === 'network' ? exposure.problem : undefined;
  }
}
