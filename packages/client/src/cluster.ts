/** The Cluster service: lists, adds, updates, promotes and removes members. */
import {
  clusterService,
  type MemberAddResponse,
  type MemberListResponse,
  type MemberPromoteResponse,
  type MemberRemoveResponse,
  type MemberUpdateResponse,
} from '@quorate/proto';
import { ask, type ResponseWithHeader } from './api.ts';
import { type Caller, type CallOptions, callAmong } from './call.ts';
import { checkNames, type Id, idOf } from './check-options.ts';

const { memberAdd, memberList, memberPromote, memberRemove, memberUpdate } = clusterService.methods;

/**
 * The members of the cluster.
 *
 * @example
 * ```ts
 * const { members } = await client.cluster.memberList();
 * for (const { name, clientURLs } of members) console.log(name, clientURLs);
 * ```
 */
export class Cluster {
  readonly #caller: Caller;

  /** @internal */
  constructor(caller: Caller) {
    this.#caller = caller;
  }

  /**
   * Lists the members. With `linearizable: false`, the member that is asked answers from its own
   * state, which may be old, and also without a majority.
   */
  async memberList(
    options: { readonly linearizable?: boolean } = {},
    call?: CallOptions,
  ): Promise<ResponseWithHeader<MemberListResponse>> {
    checkNames('memberList', options, { linearizable: 'flag' });
    const { linearizable = true } = options;
    return ask(this.#caller, memberList, { linearizable }, callAmong(options, call));
  }

  /**
   * Adds a member, which is to be started then. With `isLearner`, it has no vote until
   * {@link memberPromote}: the way to add a member without a risk for the others.
   */
  async memberAdd(
    peerURLs: readonly string[],
    options: { readonly isLearner?: boolean } = {},
    call?: CallOptions,
  ): Promise<ResponseWithHeader<MemberAddResponse>> {
    checkNames('memberAdd', options, { isLearner: 'flag' });
    return ask(this.#caller, memberAdd, { ...options, peerURLs: listOf(peerURLs) }, callAmong(options, call));
  }

  /** Removes a member, which then stops. */
  async memberRemove(id: Id, call?: CallOptions): Promise<ResponseWithHeader<MemberRemoveResponse>> {
    return ask(this.#caller, memberRemove, { id: idOf('id', id) }, call);
  }

  /** Changes the URLs at which the other members reach a member. */
  async memberUpdate(
    id: Id,
    peerURLs: readonly string[],
    call?: CallOptions,
  ): Promise<ResponseWithHeader<MemberUpdateResponse>> {
    return ask(this.#caller, memberUpdate, { id: idOf('id', id), peerURLs: listOf(peerURLs) }, call);
  }

  /** Gives a learner its vote. Rejects as long as the learner lags behind. */
  async memberPromote(id: Id, call?: CallOptions): Promise<ResponseWithHeader<MemberPromoteResponse>> {
    return ask(this.#caller, memberPromote, { id: idOf('id', id) }, call);
  }
}

/** Text alone would become a list of its characters. */
function listOf(peerURLs: readonly string[]): string[] {
  if (Array.isArray(peerURLs)) return [...peerURLs];
  throw new TypeError("peerURLs must be a list, such as ['http://10.0.0.1:2380']");
}
