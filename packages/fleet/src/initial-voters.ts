/**
 * Selects the initial voters of a fleet, in which more replicas than needed may start at once. The
 * selected replicas then follow agreement.ts, and the others wait for the cluster.
 *
 * Only one list is ever proposed among replicas that have met:
 *
 * - The replica with the lowest name proposes a list that includes itself, and only when all
 *   replicas that it sees report the same view and no promise.
 * - Each of them has then seen the proposer, and proposes nothing while it is reachable (it has a
 *   lower name) or has just become unreachable (it may have promised).
 * - A replica records whom it has met before it reports that, so a restart does not change this.
 * - A replica that starts later adopts the promised list, even if its own name is lower.
 */
import type { Clock } from '@quorate/base';
import { type AgreementStep, type AgreementView, type KnownReplica, nextStep } from '@quorate/formation';
import type { BootstrapPeer, BootstrapProposal, BootstrapState } from '@quorate/proto';
import { leastRepresented } from './zone-spread.ts';

/** How long a replica that became unreachable prevents a proposal, if `join` does not list it. */
const rememberMs = 30_000;

export class InitialVoters {
  readonly #clock: Clock;
  /** The replicas seen within {@link rememberMs}, by their URLs. */
  readonly #seen = new Map<string, { readonly replica: KnownReplica; readonly atMs: number }>();

  /** `met` lists the replicas that were seen before a restart. */
  constructor(clock: Clock, met: readonly KnownReplica[] = []) {
    this.#clock = clock;
    for (const replica of met) this.#seen.set(replica.peerUrls.join(), { replica, atMs: clock.nowMs() });
  }

  get recentlySeen(): KnownReplica[] {
    return [...this.#seen.values()].map(({ replica }) => replica);
  }

  /** Returns the next step for a replica that has found no running cluster. */
  nextStep(view: AgreementView): AgreementStep {
    const { own, others, promised } = view;
    const vanished = this.#vanished(others);
    const lists = promised === undefined ? viableLists(others) : [namesIn(promised.founding)];
    if (lists.some((list) => list.join() !== lists[0]!.join())) {
      return { at: 'wait', reason: 'two groups of replicas have agreed to bootstrap different clusters' };
    }
    const blockers = lists.length > 0 ? view.blockers : [...view.blockers, ...vanished, ...disagreements(view)];
    const names = lists[0] ?? selectNames([own.own, ...others.map((other) => other.own!)], own.expected);
    if (!names.includes(own.own.name)) {
      return {
        at: 'wait',
        reason: [`waiting for ${names.join(', ')} to bootstrap the cluster`, ...blockers].join('; '),
      };
    }
    const selected = others.filter((other) => names.includes(other.own!.name));
    const incarnations = [own, ...selected].map((state) => state.own!.incarnation);
    const narrowed = selected.map((other) => ({
      ...other,
      seen: other.seen.filter((one) => incarnations.includes(one)),
    }));
    return nextStep({ ...view, others: narrowed, blockers });
  }

  /** Records the replicas that responded, and describes those that recently stopped doing so. */
  #vanished(others: readonly BootstrapState[]): string[] {
    const nowMs = this.#clock.nowMs();
    const reachable = new Map(others.map(({ own }) => [own!.peerUrls.join(), own!]));
    for (const [urls, replica] of reachable) this.#seen.set(urls, { replica, atMs: nowMs });
    for (const [urls, { atMs }] of this.#seen) if (nowMs - atMs > rememberMs) this.#seen.delete(urls);
    return [...this.#seen]
      .filter(([urls]) => !reachable.has(urls))
      .map(([, { replica }]) => `${replica.name} is no longer reachable`);
  }
}

/** Selects the lowest name, and then each time the lowest one from the zones with the fewest seats. */
function selectNames(replicas: readonly BootstrapPeer[], count: number): string[] {
  const left = replicas.toSorted((a, b) => (a.name < b.name ? -1 : Number(a.name > b.name)));
  const selected = left.splice(0, 1);
  while (selected.length < count && left.length > 0)
    selected.push(...left.splice(left.indexOf(leastRepresented(left, selected)!), 1));
  return selected.map(({ name }) => name).sort();
}

/** Returns the promised lists, except those with a replica that has promised other names. */
function viableLists(others: readonly BootstrapState[]): string[][] {
  const promises = others.flatMap(({ own, promise }) => (promise ? [{ name: own!.name, list: namesIn(promise) }] : []));
  return promises
    .map(({ list }) => list)
    .filter((list) => promises.every((other) => !list.includes(other.name) || other.list.join() === list.join()));
}

function namesIn({ founders }: BootstrapProposal): string[] {
  return founders.map(({ name }) => name);
}

/** Describes the replicas whose view differs from this one's. */
function disagreements({ own, others }: AgreementView): string[] {
  return others
    .filter(({ seen }) => seen.length !== own.seen.length || !own.seen.every((one) => seen.includes(one)))
    .map((other) => `${other.own!.name} has not found the same replicas yet`);
}
