/**
 * Keeps requests that older members do not know out of the log, until all members are new enough;
 * which these are: `apply/src/features.ts`. Members say their version when they connect. The first
 * request that needs a later one has the cluster agree on it, through the log: from then on older
 * members are refused, with the version to install, and the agreement is a part of the state. It is
 * made on demand: until then the cluster can go back.
 */
import {
  type ApplyResult,
  firstVersion,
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
import { commonVersion } from '../common/etcd-versions.ts';
import type { Proposals } from '../consensus/proposals.ts';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';
import type { Runtime } from '../runtime.ts';
import type { StateMachine } from '../state/state-machine.ts';

export interface FeatureGateOptions {
  readonly memberId: MemberId;
  readonly runtime: Pick<Runtime, 'logger' | 'peers' | 'release'>;
  /** Throws KvError while there is none. */
  readonly state: () => Pick<StateMachine, 'members' | 'commits'>;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  readonly proposals: Pick<Proposals, 'propose'>;
}

export class FeatureGate {
  readonly #options: FeatureGateOptions;

  constructor(options: FeatureGateOptions) {
    this.#options = options;
  }

  /** Whether the cluster has agreed that all members know what `request` asks for. */
  isKnown(request: InternalRaftRequest): boolean {
    const needed = versionFor(request, this.#release.features);
    return needed === undefined || this.#isAgreed(needed);
  }

  /** Throws KvError notCapable for a request that {@link admit} has not let pass. */
  check(request: InternalRaftRequest): void {
    if (!this.isKnown(request)) throw new KvError('notCapable');
  }

  /**
   * Resolves when every member carries out what `request` asks for: ask before proposing anything
   * that is in the table of features. Rejects like {@link agreeOn}.
   */
  async admit(request: InternalRaftRequest): Promise<void> {
    const needed = versionFor(request, this.#release.features);
    if (needed !== undefined) await this.agreeOn(needed);
  }

  /**
   * Proposes and resolves with the outcome once it was applied here; refusals resolve as KvError
   * too. Rejects like {@link agreeOn}.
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
   * Resolves when every member has kvd `needed`, and will have it from now on: for what is new and
   * no request, such as another format. Rejects with StatusError FAILED_PRECONDITION, naming the
   * members that are too old, and with KvError when the cluster does not answer.
   */
  async agreeOn(needed: string): Promise<void> {
    const options = this.#options;
    if (this.#isAgreed(needed)) return;
    await caughtUp(this.#options.reads);
    this.#mustAllHave(needed);
    options.runtime.logger.warn(
      'enabling a feature that raises the minimum kvd version; older members can no longer join the cluster',
      {
        needed,
      },
    );
    const { members } = options.state();
    const version = withNeeded(withHistoryMark(members.clusterVersion ?? commonVersion, members), needed);
    const outcome = await this.propose(InternalRaftRequest.create({ clusterVersionSet: { version } }));
    if (outcome instanceof KvError) throw outcome;
    // An older kvd that is started on this directory must find the agreement before it finds what
    // it does not know.
    await options.state().commits.commitDurably();
  }

  get #release(): Release {
    return this.#options.runtime.release ?? release;
  }

  #isAgreed(needed: string): boolean {
    return isAtLeast(this.#options.state().members.neededVersion, needed);
  }

  #mustAllHave(needed: string): void {
    const { memberId, runtime, state } = this.#options;
    const behind = state()
      .members.records()
      .filter(({ id }) => id !== memberId)
      .map((member) => ({ member, program: runtime.peers.programOf(member.id) }))
      .filter(({ program }) => program === undefined || !isAtLeast(program, needed))
      .map(
        ({ member, program }) =>
          `${nameOf(member)} ${program === undefined ? 'is not connected' : `has ${program || firstVersion}`}`,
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
