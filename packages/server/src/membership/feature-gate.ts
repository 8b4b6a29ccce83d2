/**
 * Keeps requests out of the log until all members support them (see `apply/src/features.ts`).
 * Members report their version when they connect. The first request that needs a newer version
 * raises the cluster's minimum version, which is replicated state. From then on, older members are
 * rejected and told which version to install. Raising it on demand keeps a rollback possible until
 * a new feature is used.
 *
 * Invariant: a member finishes its startup only once the minimum version is at least
 * `baselineVersion`. Whatever that release knows therefore needs no gate.
 */
import {
  type ApplyResult,
  baselineVersion,
  isAtLeast,
  type Release,
  release,
  versionFor,
  withHistoryMark,
  withNeeded,
} from '@quorate/apply';
import type { Caller } from '@quorate/auth';
import { formatId, type MemberId } from '@quorate/base';
import { InternalRaftRequest, KvError, kvErrors, type MemberRecord } from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import type { Proposals } from '../consensus/proposals.ts';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';
import type { Runtime } from '../runtime.ts';
import type { StateMachine } from '../state/state-machine.ts';
import { clusterVersionsOf } from './cluster-version.ts';
import { decideClusterVersion } from './etcd-version-rules.ts';

export interface FeatureGateOptions {
  readonly memberId: MemberId;
  readonly runtime: Pick<Runtime, 'logger' | 'peers' | 'release'>;
  /** Returns the state machine. Throws KvError while none is open. */
  readonly state: () => Pick<StateMachine, 'members' | 'commits'>;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  readonly proposals: Pick<Proposals, 'propose'>;
}

export class FeatureGate {
  readonly #options: FeatureGateOptions;
  /** A version that is known to be agreed, which saves parsing it for every write. */
  #agreed: string | undefined;

  constructor(options: FeatureGateOptions) {
    this.#options = options;
  }

  /** Throws KvError notCapable if `request` needs a feature that {@link admit} has not enabled. */
  check(request: InternalRaftRequest): void {
    const needed = versionFor(request, this.#release.features);
    if (needed !== undefined && !this.isAgreed(needed)) throw new KvError('notCapable');
  }

  /**
   * Resolves once every member is guaranteed to support `request`. Call it before proposing any
   * request in the feature table. Rejects like {@link agreeOn}.
   */
  async admit(request: InternalRaftRequest): Promise<void> {
    const needed = versionFor(request, this.#release.features);
    if (needed !== undefined) await this.agreeOn(needed);
  }

  /**
   * Proposes `request` and resolves with the result of the local apply. A rejected proposal also
   * resolves, with a KvError. Rejects like {@link agreeOn}.
   */
  async propose(request: InternalRaftRequest, caller?: Caller): Promise<ApplyResult | KvError> {
    await this.admit(request);
    return new Promise((resolve) => {
      try {
        this.#options.proposals.propose(request, resolve, 0, caller);
      } catch (error) {
        if (!(error instanceof KvError)) throw error;
        resolve(error);
      }
    });
  }

  /**
   * Raises the cluster's minimum kvd version to `needed`. Use it directly for features that are not
   * requests, such as a new format. Rejects with StatusError FAILED_PRECONDITION, naming the
   * members that are too old, or with KvError if the cluster is unavailable.
   */
  async agreeOn(needed: string): Promise<void> {
    const options = this.#options;
    if (this.isAgreed(needed)) return;
    await caughtUp(this.#options.reads);
    if (this.isAgreed(needed)) return;
    this.#assertAllSupport(needed);
    options.runtime.logger.warn(
      'enabling a feature that raises the minimum kvd version; older members can no longer join the cluster',
      { needed },
    );
    await this.#raiseTo(needed);
    // An older kvd started on this directory must see the minimum version before any data that it
    // cannot read.
    await options.state().commits.commitDurably();
  }

  /**
   * Raises the minimum version of a cluster that an earlier release has left below
   * `baselineVersion`. Absent members do not prevent that, because older ones are refused anyway.
   * It does not wait for a commit of the store, so that a member can start on a full disk. The
   * caller must have caught up. Rejects with KvError if the cluster is unavailable.
   */
  async requireBaselineVersion(): Promise<void> {
    if (!this.isAgreed(baselineVersion)) await this.#raiseTo(baselineVersion);
  }

  /** Whether the cluster's minimum kvd version is at least `needed`. */
  isAgreed(needed: string): boolean {
    if (needed === this.#agreed) return true;
    const isAgreed = isAtLeast(this.#options.state().members.neededVersion, needed);
    if (isAgreed) this.#agreed = needed;
    return isAgreed;
  }

  get #release(): Release {
    return this.#options.runtime.release ?? release;
  }

  async #raiseTo(needed: string): Promise<void> {
    const { memberId, runtime, state } = this.#options;
    const { members } = state();
    // The entry also sets the cluster version, and the leader's proposal of a higher one may be in
    // flight. If this entry undoes that, because a member is not connected here, the leader repeats it.
    const versions = clusterVersionsOf(members, memberId, runtime.peers);
    const version = withNeeded(withHistoryMark(decideClusterVersion(versions) ?? versions.cluster!, members), needed);
    const outcome = await this.propose(InternalRaftRequest.create({ clusterVersionSet: { version } }));
    if (outcome instanceof KvError) throw outcome;
  }

  #assertAllSupport(needed: string): void {
    const { memberId, runtime, state } = this.#options;
    const behind = state()
      .members.records()
      .filter(({ id }) => id !== memberId)
      .map((member) => ({ member, program: runtime.peers.programOf(member.id) }))
      .filter(({ program }) => program === undefined || !isAtLeast(program, needed))
      .map(
        ({ member, program }) => `${nameOf(member)} ${program === undefined ? 'is not connected' : `has ${program}`}`,
      );
    if (behind.length === 0) return;
    throw new StatusError(
      kvErrors.notCapable.status,
      `${kvErrors.notCapable.message}: all members must have kvd ${needed} or later; ${behind.join(', ')}`,
    );
  }
}

function nameOf({ name, id }: MemberRecord): string {
  return name === '' ? formatId(id) : name;
}
