/**
 * Checks the decisions of one group while the cluster is healthy, so that the view of every
 * undisturbed member is nearly current: each move has a reason and goes to the best host, and
 * everything that is due happens within its time limit.
 */
import { Conditions, type Fail } from './conditions.ts';
import { candidatesOf, type Groups, isAvailable, isPlaceable, preferenceOf, rankOf, servesRealm } from './rules.ts';
import { type Instance, includesState, type SafetyChecks } from './safety-checks.ts';
import { failoverDelayMax, type StoredGroup, type StoredMember, type Term } from './stored-group.ts';

/** What the checks know about the process of a member. */
export interface MemberHealth {
  /** When its process started; undefined if it is down, leaving, or affected by a fault. */
  readonly healthySinceMs: number | undefined;
  /** When a process of this member last died. */
  readonly diedMs: number;
}

export interface PolicyOptions {
  readonly groups: Groups;
  readonly group: StoredGroup;
  readonly safety: Pick<SafetyChecks, 'instances' | 'revoked'>;
  readonly healthOf: (name: string) => MemberHealth;
  readonly fail: Fail;
  /** Receives the reasons for each release that was checked. */
  readonly onRelease: (reasons: ReadonlySet<Reason>) => void;
}

export type Reason = 'settings' | 'drain' | 'switch' | 'placement' | 'spare' | 'failback' | 'failure';

/** What is known about a term that is in progress. */
interface Tenure {
  /** Every reason to release the role that has applied at some time. */
  readonly reasons: Set<Reason>;
  firstReasonMs: number;
  isDisturbed: boolean;
  /** The holder's failure count when it was last seen active. */
  failures: number;
}

/** Maximum time for a change to reach a member, and for its reaction to be applied. */
const lagMs = 150;
/** Time limit for an action. It allows for one transaction that has to be retried. */
const actionMs = 900;
/** Allows for the drift of the hosts' clocks. */
const drift = 1.03;

export class PolicyChecks {
  readonly #options: PolicyOptions;
  readonly #group: StoredGroup;
  readonly #conditions = new Conditions();
  readonly #skewedViews = new SkewedViews(lagMs);
  readonly #tenures = new Map<Term, Tenure>();
  /** When each member was last a candidate. */
  readonly #candidateMs = new Map<string, number>();
  /** When the backoff of a failing member began. */
  readonly #backoffs = new Map<string, number>();
  readonly #startedMs: number;
  #nowMs: number;

  constructor(options: PolicyOptions, nowMs: number) {
    this.#options = options;
    this.#group = options.group;
    this.#startedMs = nowMs;
    this.#nowMs = nowMs;
    for (const term of this.#group.holders) this.#track(term);
  }

  /** Call after every revision, and regularly in between. */
  check(nowMs: number): void {
    const group = this.#group;
    // Each of them has been a candidate until this moment.
    for (const name of group.options.keys())
      if (this.#conditions.sinceMs(`${name} is a candidate`) <= nowMs) this.#candidateMs.set(name, nowMs);
    this.#nowMs = nowMs;
    for (const [term, tenure] of this.#tenures) if (term.endedMs !== undefined) this.#ended(term, tenure);
    for (const term of group.holders) if (!this.#tenures.has(term)) this.#acquired(term);
    this.#conditions.begin(nowMs);
    const candidates = candidatesOf(this.#options.groups, group);
    this.#observeRanks(candidates);
    for (const name of group.options.keys()) this.#checkMember(name);
    for (const [term, tenure] of this.#tenures) this.#checkHolder(term, tenure, candidates);
    for (let slot = 0; slot < group.settings.actives; slot++) this.#checkVacancy(slot, candidates);
    for (const view of this.#skewedViews.observe(this.#options.groups, nowMs)) this.#allowFor(view);
  }

  /** Allows the moves that are right in a view that a member may have. None of them is required. */
  #allowFor(view: Groups): void {
    const group = view.get(this.#group.name)!;
    const candidates = candidatesOf(view, group);
    for (const name of candidates) this.#candidateMs.set(name, this.#nowMs);
    for (const [term, tenure] of this.#tenures)
      if (group.termOf(term.name)?.token === term.token) this.#observeReasons(term, tenure, candidates, view);
  }

  #track(term: Term): void {
    const isDisturbed = term.acquiredMs < this.#startedMs && this.#instanceOf(term)?.isStopping !== false;
    this.#tenures.set(term, { reasons: new Set(), firstReasonMs: Number.POSITIVE_INFINITY, isDisturbed, failures: 0 });
  }

  #acquired(term: Term): void {
    const { name, slot } = term;
    const group = this.#group;
    this.#track(term);
    if (!this.#isHealthy(name) || this.#nowMs < this.#startedMs + lagMs) return;
    if (this.#nowMs - (this.#candidateMs.get(name) ?? 0) > lagMs)
      this.#options.fail(`${name} acquires a role without being eligible`);
    const sinceMs = this.#nowMs - lagMs;
    const successor = [...group.options.keys()].find(
      (other) => this.#conditions.sinceMs(`slot ${slot} is reserved for ${other}`) <= this.#nowMs,
    );
    if (successor === name) return;
    if (successor !== undefined && this.#isRival(successor, sinceMs) && group.settings.actives === 1)
      this.#options.fail(`${name} acquires the role that was handed to ${successor}`);
    // Candidates race when a reservation lapses, and wait for different times after an expiry.
    if (successor !== undefined) return;
    if (this.#conditions.sinceMs(`slot ${slot} is the only one, and was released`) > this.#nowMs) return;
    const better = this.#betterThan(name, sinceMs);
    if (better !== undefined && group.settingsChangedMs < sinceMs)
      this.#options.fail(`${name} acquires a role although ${better} ranks higher`);
  }

  #ended(term: Term, { reasons, firstReasonMs, isDisturbed, failures }: Tenure): void {
    const { name, token, slot } = term;
    const group = this.#group;
    const instance = this.#instanceOf(term);
    const member = group.members.get(name);
    const { last, state } = group.slots[slot]!;
    this.#tenures.delete(term);
    if (isDisturbed || this.#options.healthOf(name).healthySinceMs === undefined) return;
    if (member === undefined || term.releasedMs === undefined)
      return void this.#options.fail(`${name} loses its lease without a fault`);
    const hasFailed = instance?.hasFailed === true;
    if (hasFailed) reasons.add('failure');
    if (reasons.size === 0) this.#options.fail(`${name} releases token ${token} without a reason`);
    if (hasFailed !== (member.failing !== undefined) || member.failures !== failures + Number(hasFailed))
      this.#options.fail(`${name} ${hasFailed ? 'does not back off after a' : 'backs off without a'} failure`);
    if (hasFailed) this.#backoffs.set(name, this.#nowMs);
    if (instance?.written !== undefined && !includesState(state, instance.written))
      this.#options.fail(`${name} releases its role without saving the state ${instance.written}`);
    const isSwitch = last?.ordered === true;
    if (isSwitch ? !reasons.has('switch') : reasons.size === 1 && reasons.has('switch'))
      this.#options.fail(`${name} misreports why it releases its role`);
    if (last?.to !== undefined && !reasons.has('switch') && !reasons.has('spare') && !reasons.has('failback')) {
      const better = this.#betterThan(last.to, firstReasonMs - lagMs);
      if (better !== undefined)
        this.#options.fail(`${name} hands its role to ${last.to} although ${better} ranks higher`);
    }
    this.#options.onRelease(reasons);
  }

  #observeRanks(candidates: readonly string[]): void {
    const ranks = candidates.map((name) => rankOf(this.#options.groups, this.#group, name));
    for (const [i, name] of candidates.entries()) {
      this.#conditions.holds(`${name} is a candidate`);
      if (!this.#isHealthy(name)) continue;
      this.#conditions.holds(`${name} is a healthy candidate`);
      for (const [j, other] of candidates.entries())
        if (ranks[i]! > ranks[j]!) this.#conditions.holds(`${name} > ${other}`);
    }
  }

  #checkMember(name: string): void {
    const group = this.#group;
    const member = group.members.get(name);
    const failedMs = this.#backoffs.get(name);
    if (!this.#isHealthy(name)) {
      this.#backoffs.delete(name);
      const { healthySinceMs } = this.#options.healthOf(name);
      if (healthySinceMs === undefined || this.#isCleaningUp(name, healthySinceMs)) return;
      if (member === undefined) this.#limit(`${name} has not joined`, 2 * actionMs);
      else this.#limit(`the previous registration of ${name} has not expired`, 2_000 * failoverDelayMax + actionMs);
      return;
    }
    const { failing, failures, joinedMs } = member!;
    const backoffMs = Math.min(1_000 * 2 ** (failures - 1), 60_000);
    if (failing !== undefined) this.#limit(`${name} has been backing off`, backoffMs * drift + actionMs);
    else if (failedMs !== undefined) {
      this.#backoffs.delete(name);
      if (this.#nowMs - failedMs < backoffMs / drift - lagMs) this.#options.fail(`${name} ends its backoff early`);
    }
    if (!group.writers.has(name) && joinedMs > this.#startedMs && this.#nowMs - joinedMs < 2 * actionMs)
      this.#limit(`${name} has had no heartbeat`, actionMs);
  }

  /** A member that has lost its lease joins again only after its program has been cleaned up. */
  #isCleaningUp(name: string, startedMs: number): boolean {
    const term = [...this.#group.terms.values()].findLast((one) => one.name === name && one.acquiredMs > startedMs);
    return term !== undefined && term.releasedMs === undefined && this.#instanceOf(term)?.isFinished === false;
  }

  #checkHolder(term: Term, tenure: Tenure, candidates: readonly string[]): void {
    const { name, token, phase } = term;
    const { groups } = this.#options;
    const group = this.#group;
    const instance = this.#instanceOf(term);
    tenure.failures = group.members.get(name)?.failures ?? 0;
    tenure.isDisturbed ||= !this.#isHealthy(name);
    const due = this.#observeReasons(term, tenure, candidates, groups);
    if (!this.#isHealthy(name)) return;
    const who = `${name} with token ${token}`;
    if (instance === undefined) return void this.#limit(`${who} has not started its program`, actionMs);
    if (instance.isStopping) {
      if (instance.isFinished) this.#limit(`${who} has not released its role`, actionMs);
      return;
    }
    const hasFollower = [...groups.values()].some(
      (other) => other.settings.beside.includes(group.name) && other.termOf(name) !== undefined,
    );
    if (hasFollower) this.#conditions.holds(`${who} has a follower`);
    if (due !== undefined && !hasFollower) this.#limit(`${who} has not stopped for ${due}`, actionMs);
    if (due !== undefined && hasFollower && phase !== 'stopping')
      this.#limit(`${who} has not told its followers to stop`, actionMs);
    if (phase === 'stopping' && this.#reasons(term, candidates, groups).length === 0)
      this.#limit(`${who} has been stopping without a reason`, actionMs);
    if (instance.wasReady && phase === 'starting') this.#limit(`${who} has not announced that it is ready`, actionMs);
    if (instance.written !== undefined && !includesState(group.slots[term.slot]!.state, instance.written))
      this.#limit(`${who} has not replaced the state ${group.slots[term.slot]!.state}`, 1_000 + actionMs);
    // A deadline from before the delay was shortened must run down, and must not be extended.
    const leftMs = instance.leftMs ?? 0;
    if (leftMs > group.settings.failoverDelay * 1_000)
      this.#limit(`${who} has kept a longer lease`, failoverDelayMax * 1_000 * drift - leftMs + actionMs);
    if (tenure.failures > 0) this.#limit(`${who} has kept its failure count`, 2_000 * drift + actionMs);
  }

  /** Checks that a planned stop waits for the colocated groups. Call when a program is stopped. */
  stopping(term: Term): void {
    const tenure = this.#tenures.get(term);
    if (tenure?.isDisturbed !== false || !this.#isHealthy(term.name)) return;
    const sinceMs = this.#conditions.sinceMs(`${term.name} with token ${term.token} has a follower`);
    // A target waits for at most 30 s.
    if (sinceMs < this.#nowMs - lagMs && this.#nowMs - tenure.firstReasonMs < 29_000)
      this.#options.fail(`${term.name} stops before the groups that are colocated with it`);
  }

  /** Checks the graceful exit of a member that was asked to leave at `sinceMs`. */
  left(name: string, sinceMs: number): void {
    const { members, hasLeft, terms } = this.#group;
    if (members.has(name) || hasLeft.get(name) === false) this.#options.fail(`${name} exits without leaving the group`);
    const held = [...terms.values()].findLast((term) => term.name === name && term.acquiredMs < sinceMs - lagMs);
    // A second signal ends the wait for an undo command.
    if (held === undefined || this.#instanceOf(held)?.isFinished === false) return;
    if ((held.endedMs ?? sinceMs) >= sinceMs && held.releasedMs === undefined)
      this.#options.fail(`${name} exits without releasing its role`);
  }

  /** Records the reasons that allow the holder to leave, and returns one that requires it to. */
  #observeReasons(term: Term, tenure: Tenure, candidates: readonly string[], groups: Groups): Reason | undefined {
    const reasons = this.#reasons(term, candidates, groups);
    let due: Reason | undefined;
    for (const [reason, isDue] of reasons) {
      tenure.reasons.add(reason);
      tenure.firstReasonMs = Math.min(tenure.firstReasonMs, this.#nowMs);
      if (isDue) due ??= reason;
    }
    return due;
  }

  /** Lists the reasons that allow the holder to leave now, and whether each requires it. */
  #reasons(term: Term, candidates: readonly string[], groups: Groups): [Reason, isDue: boolean][] {
    const { name, slot, token, isOrdered } = term;
    const group = groups.get(this.#group.name)!;
    const { settings, holders, members } = group;
    const { order } = group.slots[slot]!;
    const reasons: [Reason, boolean][] = [];
    if (slot >= settings.actives || !servesRealm(group, name)) reasons.push(['settings', true]);
    if (settings.drained.includes(name)) reasons.push(['drain', true]);
    if (order?.token === token && candidates.includes(order.to)) reasons.push(['switch', true]);
    if (settings.maintenance) return reasons;
    if (!isPlaceable(groups, group, name)) reasons.push(['placement', true]);
    const waitFor = (reason: Reason, member: StoredMember, isSure: boolean): void => {
      const delayMs = settings.takeBackDelay * 1_000 * 2 ** Math.max(member.failures - 1, 0);
      if (this.#nowMs < member.availableMs + delayMs / drift - lagMs) return;
      // The holder counts from when it saw the member become available.
      const seenMs = Math.max(member.availableMs, this.#conditions.sinceMs(`${name} is healthy`));
      reasons.push([reason, isSure && this.#nowMs > seenMs + delayMs * drift]);
    };
    if (this.#isHealthy(name)) this.#conditions.holds(`${name} is healthy`);
    const { spareFor } = group.options.get(name)!;
    const isRelieved = isAvailable(groups, group, spareFor);
    if (isRelieved) waitFor('spare', members.get(spareFor!)!, true);
    const preference = preferenceOf(group, name);
    const others = holders
      .filter((other) => other.name !== name && !other.isOrdered)
      .map((other) => preferenceOf(group, other.name));
    const isFull = group.slots.slice(0, settings.actives).every(({ holder }) => holder !== undefined);
    if (!settings.takeBack || isOrdered || !isFull || others.some((other) => other < preference)) return reasons;
    for (const other of candidates.filter((one) => preferenceOf(group, one) > preference))
      waitFor('failback', members.get(other)!, !isRelieved && !others.includes(preference));
    return reasons;
  }

  #checkVacancy(slot: number, candidates: readonly string[]): void {
    const group = this.#group;
    const { holder, latest, last } = group.slots[slot]!;
    const { actives, maintenance, failoverDelay } = group.settings;
    if (holder !== undefined) return;
    const isReleased = latest === undefined || latest.releasedMs !== undefined;
    if (isReleased && actives === 1) this.#conditions.holds(`slot ${slot} is the only one, and was released`);
    if (last?.to !== undefined && isReleased) this.#conditions.holds(`slot ${slot} is reserved for ${last.to}`);
    const isReserved = last?.to !== undefined && candidates.includes(last.to);
    for (const name of candidates) {
      if (!this.#isHealthy(name) || (maintenance && last?.to !== name)) continue;
      const graceMs = isReleased ? 0 : this.#wasExpiryObserved(latest, name) ? 500 : failoverDelayMax * 1_000;
      const reservedMs = isReserved && last?.to !== name ? failoverDelay * 500 : 0;
      // A new limit starts a new wait.
      const waitMs = (graceMs + reservedMs) * drift;
      this.#limit(
        `${name} has not acquired slot ${slot}, with a delay of ${Math.round(waitMs)} ms,`,
        waitMs + actionMs,
      );
    }
  }

  /** Checks whether a standby could watch the lease of a dead holder run out. */
  #wasExpiryObserved({ name, lease, writtenMs, endedMs = 0 }: Term, standby: string): boolean {
    const fromMs = endedMs - failoverDelayMax * 1_000;
    return (
      !this.#options.safety.revoked.has(lease) &&
      Math.max(writtenMs, this.#group.settingsChangedMs) < endedMs - 2_000 &&
      this.#options.healthOf(name).diedMs > writtenMs &&
      this.#options.healthOf(name).diedMs < endedMs - 1_000 &&
      this.#conditions.sinceMs(`${standby} is a healthy candidate`) < fromMs
    );
  }

  #betterThan(name: string, sinceMs: number): string | undefined {
    return [...this.#group.options.keys()].find((other) => this.#conditions.sinceMs(`${other} > ${name}`) < sinceMs);
  }

  #isRival(name: string, sinceMs: number): boolean {
    return this.#conditions.sinceMs(`${name} is a healthy candidate`) < sinceMs;
  }

  /** Checks whether a member's process is undisturbed, and the registration is its own. */
  #isHealthy(name: string): boolean {
    const { healthySinceMs } = this.#options.healthOf(name);
    return healthySinceMs !== undefined && (this.#group.members.get(name)?.joinedMs ?? -1) > healthySinceMs;
  }

  #instanceOf({ token }: Term): Instance | undefined {
    return this.#options.safety.instances.get(token);
  }

  /** Notes a condition that must end within `limitMs`. */
  #limit(condition: string, limitMs: number): void {
    if (this.#conditions.holds(condition) > limitMs) this.#options.fail(`${condition} for ${Math.round(limitMs)} ms`);
  }
}

/**
 * A member follows its own group and each other group with a separate watch. Changes that happen at
 * nearly the same time can reach it in either order, so it can act on a state that never existed.
 */
class SkewedViews {
  readonly #lagMs: number;
  /** The states that were replaced within the last `lagMs`, oldest first. */
  #recent: { readonly groups: Groups; readonly replacedMs: number }[] = [];
  #current: Groups | undefined;

  /** `lagMs` is the time by which a watch can lag. */
  constructor(lagMs: number) {
    this.#lagMs = lagMs;
  }

  /** Records the current state. Returns the views in which one group lags or is ahead of all others. */
  observe(groups: Groups, nowMs: number): Groups[] {
    const previous = this.#current;
    const current: Groups = new Map([...groups].map(([name, group]) => [name, group.snapshot]));
    const changedSince = (old: Groups): string[] =>
      [...current.keys()].filter((name) => current.get(name) !== old.get(name));
    this.#current = current;
    if (previous === undefined || changedSince(previous).length === 0) return [];
    this.#recent = this.#recent.filter(({ replacedMs }) => replacedMs >= nowMs - this.#lagMs);
    this.#recent.push({ groups: previous, replacedMs: nowMs });
    return this.#recent.flatMap(({ groups: old }) => {
      const changed = changedSince(old);
      const mix = (base: Groups, from: Groups): Groups[] =>
        changed.map((name) => new Map(base).set(name, from.get(name)!));
      // With one changed group, each mix is a state that existed. With two, both lists are the same.
      if (changed.length < 2) return [];
      return changed.length === 2 ? mix(current, old) : [...mix(current, old), ...mix(old, current)];
    });
  }
}
