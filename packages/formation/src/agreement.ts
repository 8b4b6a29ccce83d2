/**
 * The protocol by which members without data agree to bootstrap a cluster (`--bootstrap-expect`).
 * Each member polls the others for their BootstrapState (identity, reachable peers and promise) and
 * never modifies remote state. It derives its next step from the responses:
 *
 * 1. When exactly the expected number of members can reach each other, the one with the lowest name
 *    promises to bootstrap with a member list: names, addresses and incarnations.
 * 2. The others make the same promise. A promise is durable before it is announced.
 * 3. A member bootstraps once it has seen the promise of every member on the list.
 *
 * Safety: two clusters would require a member to act on two promises, but it only bootstraps with
 * its latest. A promise is replaced only when a member loses its disk before bootstrap and returns
 * as a new incarnation. The new list has a higher round and the same names and addresses. Abandoned
 * incarnations never reenter a list and always remain a minority. Even if they bootstrapped with
 * the old list, they cannot reach quorum: the initial log pins each member's incarnation, so
 * members on the new list reject them.
 *
 * The promise also says how the cluster ID is derived. A unique ID is proposed only if every member
 * accepts it. A member with a static initial cluster does not.
 */

import { type BootstrapPeer, BootstrapProposal, type BootstrapState } from '@quorate/proto';
import type { SettingNames } from '@quorate/server';

/** A member's current promise, and the incarnations that it abandoned to make it. */
export interface Promised {
  readonly founding: BootstrapProposal;
  /** Incarnations that were in earlier promises but are not in this one. */
  readonly givenUp: readonly bigint[];
}

export interface AgreementView {
  readonly own: Omit<BootstrapState, 'promise'> & { readonly own: BootstrapPeer };
  readonly promised: Promised | undefined;
  /** Other members without data that responded at their advertised address, without duplicates. */
  readonly others: readonly BootstrapState[];
  /**
   * Reasons not to bootstrap yet, such as an unreachable address that may belong to a running
   * cluster.
   */
  readonly blockers: readonly string[];
  readonly names: SettingNames;
}

export type AgreementStep =
  | { readonly at: 'found'; readonly founding: BootstrapProposal }
  /** The promise must be durable before it is announced. */
  | { readonly at: 'promise'; readonly promised: Promised }
  /** `reason` is logged for the operator. */
  | { readonly at: 'wait'; readonly reason: string };

/** Returns the next step for a member without data that has found no running cluster. */
export function nextStep(around: AgreementView): AgreementStep {
  const { promised, others, own } = around;
  if (promised !== undefined && isAgreed(promised.founding, own.own, others)) {
    return { at: 'found', founding: promised.founding };
  }
  const problem = problemOf(around);
  if (problem !== undefined) return wait(problem);
  const group = [own.own, ...others.map((other) => other.own!)].sort(byName);
  const current = others.map(({ promise }) => promise).filter((promise) => promise !== undefined);
  const rounds = [...current.map(({ round }) => round), promised?.founding.round ?? 0];
  const isCurrent = promised !== undefined && sameInitialMembers(promised.founding.founders, group);
  const newest = newestOf(current, group);
  if (newest !== undefined && newest.round > (promised?.founding.round ?? 0)) return promise(newest, promised);
  const isBehind =
    isCurrent && current.some((other) => other.round >= promised.founding.round && !same(other, promised.founding));
  if (group[0] !== own.own || (isCurrent && !isBehind))
    return wait(`all ${group.length} members found; waiting for them to agree`);
  const uniqueClusterId = [own, ...others].every(({ acceptsUniqueClusterId }) => acceptsUniqueClusterId);
  return promise(
    BootstrapProposal.create({ round: Math.max(...rounds) + 1, founders: group, uniqueClusterId }),
    promised,
  );
}

/** Whether two lists name the same members, with the same data directories. */
function sameInitialMembers(a: readonly BootstrapPeer[], b: readonly BootstrapPeer[]): boolean {
  return sameAddresses(a, b) && a.every(({ incarnation }, i) => incarnation === b[i]!.incarnation);
}

function byName(a: BootstrapPeer, b: BootstrapPeer): number {
  return a.name < b.name ? -1 : a.name > b.name ? 1 : 0;
}

function isAgreed(proposal: BootstrapProposal, own: BootstrapPeer, others: readonly BootstrapState[]): boolean {
  return proposal.founders.every(({ incarnation }) => {
    if (incarnation === own.incarnation) return true;
    const other = others.find((one) => one.own!.incarnation === incarnation);
    return other?.promise !== undefined && same(other.promise, proposal);
  });
}

/** Returns why the discovered members cannot bootstrap a cluster, or undefined if they can. */
function problemOf({ own, others, blockers, names: settings }: AgreementView): string | undefined {
  const { expected, token } = own;
  const group = [own, ...others];
  const names = group.map((one) => one.own!.name).sort();
  const found = `${names.length} of ${expected} members found: ${names.join(', ')}`;
  const twice = names.find((name, i) => name === names[i + 1]);
  if (twice !== undefined) return `${found}; two members have the name ${twice}: give each its own ${settings.name}`;
  const other = others.find((one) => one.expected !== expected || one.token !== token);
  if (other !== undefined) {
    const what =
      other.token === token ? `expects ${other.expected} members` : `has a different ${settings.initialClusterToken}`;
    return `${found}; ${other.own!.name} ${what}: start all members with the same settings`;
  }
  if (names.length > expected) return `${found}: more than expected`;
  if (blockers.length > 0) return `${found}; ${blockers.join('; ')}`;
  if (names.length < expected) return found;
  const incarnations = group.map((one) => one.own!.incarnation);
  const partitioned = others.find(
    ({ seen }) => seen.length !== expected || !incarnations.every((id) => seen.includes(id)),
  );
  return partitioned === undefined ? undefined : `${found}; ${partitioned.own!.name} cannot reach all of them yet`;
}

/** Returns the highest-round promise for exactly these members. */
function newestOf(
  promises: readonly BootstrapProposal[],
  group: readonly BootstrapPeer[],
): BootstrapProposal | undefined {
  return promises
    .filter(({ founders: initialMembers }) => sameInitialMembers(initialMembers, group))
    .reduce<BootstrapProposal | undefined>(
      (best, one) => (best === undefined || one.round > best.round ? one : best),
      undefined,
    );
}

function promise(proposal: BootstrapProposal, former: Promised | undefined): AgreementStep {
  if (former === undefined) return { at: 'promise', promised: { founding: proposal, givenUp: [] } };
  const { founders: initialMembers } = former.founding;
  const kept = new Set(proposal.founders.map(({ incarnation }) => incarnation));
  const lost = initialMembers.map(({ incarnation }) => incarnation).filter((incarnation) => !kept.has(incarnation));
  const givenUp = [...former.givenUp, ...lost];
  const isMinority = givenUp.length <= (initialMembers.length - 1) / 2;
  if (
    sameAddresses(initialMembers, proposal.founders) &&
    isMinority &&
    !givenUp.some((incarnation) => kept.has(incarnation))
  ) {
    return { at: 'promise', promised: { founding: proposal, givenUp } };
  }
  const addresses = initialMembers.map(({ name, peerUrls }) => `${name}=${peerUrls.join()}`).join(',');
  return wait(
    `this member already agreed to bootstrap a cluster with ${addresses}: start those members with their data directories. ` +
      'If that cluster never started, move the contents of the data directory aside',
  );
}

function same(a: BootstrapProposal, b: BootstrapProposal): boolean {
  return a.round === b.round && a.uniqueClusterId === b.uniqueClusterId && sameInitialMembers(a.founders, b.founders);
}

function sameAddresses(a: readonly BootstrapPeer[], b: readonly BootstrapPeer[]): boolean {
  return (
    a.length === b.length &&
    a.every(({ name, peerUrls }, i) => name === b[i]!.name && peerUrls.join() === b[i]!.peerUrls.join())
  );
}

function wait(reason: string): AgreementStep {
  return { at: 'wait', reason };
}
