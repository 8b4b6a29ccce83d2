/** The Cluster service: lists, adds, updates, promotes and removes members. */
import {
  clusterService,
  type FleetStatusResponse,
  type MemberAddResponse,
  type MemberListResponse,
  type MemberPromoteResponse,
  type MemberRemoveResponse,
  type MemberUpdateResponse,
} from '@quorate/proto';
import { invoke, type ResponseWithHeader } from '../calls/api.ts';
import { type CallOptions, parseOperation, resolveCallOptions } from '../calls/call-options.ts';
import type { Caller } from '../calls/caller.ts';
import { type Id, idOf } from '../common/check-options.ts';

const { fleetStatus, memberAdd, memberList, memberPromote, memberRemove, memberUpdate } = clusterService.methods;

/**
 * Manages cluster membership.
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
   * Lists the members. With `linearizable: false`, the member responds from its local state, which
   * works without a quorum but may be stale.
   */
  async memberList(
    options: { readonly linearizable?: boolean } = {},
    call?: CallOptions,
  ): Promise<ResponseWithHeader<MemberListResponse>> {
    const parsed = parseOperation('memberList', options, { linearizable: 'flag' });
    const { linearizable = true } = parsed;
    return invoke(this.#caller, memberList, { linearizable }, resolveCallOptions(parsed, call));
  }

  /**
   * Describes a cluster with `cluster.voters` as its leader sees it: the replicas, seats and
   * spares, and whether a replica may be stopped. In any other cluster of quorate, `seats` is 0.
   */
  async fleetStatus(call?: CallOptions): Promise<ResponseWithHeader<FleetStatusResponse>> {
    return invoke(this.#caller, fleetStatus, {}, call);
  }

  /**
   * Adds a member, which you then start. With `isLearner`, it does not vote until
   * {@link memberPromote}, so adding it cannot endanger the quorum.
   */
  async memberAdd(
    peerURLs: readonly string[],
    options: { readonly isLearner?: boolean } = {},
    call?: CallOptions,
  ): Promise<ResponseWithHeader<MemberAddResponse>> {
    const parsed = parseOperation('memberAdd', options, { isLearner: 'flag' });
    return invoke(this.#caller, memberAdd, { ...parsed, peerURLs: listOf(peerURLs) }, resolveCallOptions(parsed, call));
  }

  /** Removes a member from the cluster. The removed member stops. */
  async memberRemove(id: Id, call?: CallOptions): Promise<ResponseWithHeader<MemberRemoveResponse>> {
    return invoke(this.#caller, memberRemove, { id: idOf('id', id) }, call);
  }

  /** Changes the peer URLs of a member. */
  async memberUpdate(
    id: Id,
    peerURLs: readonly string[],
    call?: CallOptions,
  ): Promise<ResponseWithHeader<MemberUpdateResponse>> {
    return invoke(this.#caller, memberUpdate, { id: idOf('id', id), peerURLs: listOf(peerURLs) }, call);
  }

  /** Promotes a learner to a voter. Rejects until the learner has caught up. */
  async memberPromote(id: Id, call?: CallOptions): Promise<ResponseWithHeader<MemberPromoteResponse>> {
    return invoke(this.#caller, memberPromote, { id: idOf('id', id) }, call);
  }
}

/** Copies the URLs. Rejects a bare string, which would be spread into characters. */
function listOf(peerURLs: readonly string[]): string[] {
  if (Array.isArray(peerURLs)) return [...peerURLs];
  throw new TypeError("peerURLs must be a list, such as ['http://10.0.0.1:2380']");
}
