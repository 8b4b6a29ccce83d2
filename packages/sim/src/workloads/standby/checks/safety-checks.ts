/**
 * The guarantees of one group that hold under any fault: at most one program per role, fencing
 * tokens, saved state, and the settings that an acquisition must respect.
 */
import type { Fail } from './conditions.ts';
import { servesRealm } from './rules.ts';
import { failoverDelayMax, type GroupChange, type StoredGroup, type Term } from './stored-group.ts';

/** What a host runs during one term. */
export interface Instance {
  readonly isRunning: boolean;
  readonly isStopping: boolean;
  /** Whether it has stopped, and its undo commands have run or can no longer be expected to. */
  readonly isCleanedUp: boolean;
  /** Whether nothing of it is left to wait for. */
  readonly isFinished: boolean;
  readonly wasReady: boolean;
  readonly hasFailed: boolean;
  /** Whether a fault that the manual lists as a cause of split-brain keeps it from stopping. */
  readonly isUnstoppable: boolean;
  /** The state that the program wrote to its state file last. */
  readonly written: string | undefined;
  /** The time left until its deadline, if it has one. */
  readonly leftMs: number | undefined;
}

export class SafetyChecks {
  /** The instances by token. */
  readonly instances: Map<number, Instance> = new Map();
  /** Leases that were revoked while their holders were renewing them. */
  readonly revoked: Set<bigint> = new Set();
  readonly #group: StoredGroup;
  readonly #fail: Fail;
  /** The instances that may still run a process. */
  readonly #live = new Map<Term, Instance>();

  constructor(group: StoredGroup, fail: Fail) {
    this.#group = group;
    this.#fail = fail;
  }

  started(name: string, { slot, token, key }: { slot: number; token: number; key: string }, instance: Instance): void {
    const term = this.#group.terms.get(token);
    if (term?.name !== name || term.slot !== slot || key !== `standby/${this.#group.name}/active/${slot}`)
      return void this.#fail(`${name} starts with token ${token} of ${key}, which it did not acquire`);
    if (this.instances.has(token)) this.#fail(`${name} uses token ${token} twice`);
    this.instances.set(token, instance);
    this.#live.set(term, instance);
  }

  /**
   * Checks the state that a program finds when it starts. `ownState` is what its host wrote last,
   * if no other host has had the role since.
   */
  restored(token: number, state: string | undefined, ownState?: string): void {
    const term = this.#group.terms.get(token);
    if (term?.state === undefined) return;
    const isUnsaved = ownState === undefined && this.#isFrom(term, state) && includesState(state, term.state);
    if (state !== (ownState ?? term.state) && !isUnsaved)
      this.#fail(`${term.name} starts with the state ${state} instead of ${ownState ?? term.state}`);
  }

  /** Checks a change before it is applied to the stored group. */
  changing({ key, record }: GroupChange): void {
    const group = this.#group;
    const [kind, index] = key.split('/');
    const slot = group.slots[Number(index)];
    const text = record?.value.toString();
    if (slot === undefined) return;
    if (kind === 'state') this.#checkSave(slot.holder, slot.state, text);
    if (kind === 'last' && text !== undefined) this.#checkRelease(slot.latest, JSON.parse(text).token);
    if (kind !== 'active' || text === undefined) return;
    const { name, phase, ordered } = JSON.parse(text);
    if (group.members.get(name)?.lease === undefined) this.#fail(`${name} holds a role without being a member`);
    if (slot.holder !== undefined) {
      const instance = this.instances.get(slot.holder.token);
      if (name !== slot.holder.name || ordered !== slot.holder.isOrdered) this.#fail(`${name} overwrites a role`);
      if (phase === undefined && instance?.wasReady !== true)
        this.#fail(`${name} announces a program that is not ready`);
      return;
    }
    const { actives, drained, maintenance } = group.settings;
    const isAssigned = slot.last?.to === name;
    if (Number(index) >= actives) this.#fail(`${name} acquires slot ${index} of ${actives}`);
    if (drained.includes(name)) this.#fail(`${name} acquires a role while it is drained`);
    if (!servesRealm(group, name)) this.#fail(`${name} acquires a role in another realm`);
    if (maintenance && !isAssigned) this.#fail(`${name} acquires a role during maintenance`);
    if (ordered !== (isAssigned && slot.last?.ordered === true)) this.#fail(`${name} misreports a switchover`);
  }

  /** Checks that no program runs outside of its term. */
  check(): void {
    for (const [term, instance] of this.#live) {
      const { name, token, slot, endedMs, releasedMs, lease } = term;
      const { latest } = this.#group.slots[slot]!;
      if (endedMs === undefined && instance.isRunning && this.#group.members.get(name)?.lease !== lease)
        this.#fail(`the role of ${name} is not attached to the lease of its member key`);
      if (releasedMs !== undefined && !instance.isCleanedUp)
        this.#fail(`${name} releases token ${token} before its cleanup`);
      if (instance.isStopping && instance.isCleanedUp && releasedMs !== undefined) this.#live.delete(term);
      if (this.isUnprotected(term, latest!)) this.#live.delete(term);
      if (!this.#live.has(term) || endedMs === undefined || !instance.isRunning || instance.isUnstoppable) continue;
      if (latest !== term)
        this.#fail(`two are active: ${name} still runs with token ${token}, and ${latest!.name} has ${latest!.token}`);
      else if (!this.revoked.has(lease)) this.#fail(`${name} still runs with token ${token} after its lease has ended`);
    }
  }

  /**
   * A member that did not see a lease being revoked early waits only for the current failover
   * delay, and not at all for a previous process with its own name.
   */
  isUnprotected(term: Term, successor: Term): boolean {
    if (successor === term || term.releasedMs !== undefined || !this.revoked.has(term.lease)) return false;
    return successor.name === term.name || this.#group.delayShortenedMs > term.endedMs! - 2_000 * failoverDelayMax;
  }

  #checkRelease(latest: Term | undefined, token: number | undefined): void {
    if (token !== undefined && token !== latest?.token)
      this.#fail(`the release of token ${token} is recorded after token ${latest?.token} was acquired`);
  }

  /** Checks whether a state was written by the same host for the same slot. */
  #isFrom({ name, slot }: Term, state: string | undefined): boolean {
    const origin = this.#group.terms.get(Number.parseInt(state ?? '', 10));
    return origin?.name === name && origin.slot === slot;
  }

  /** States are `TOKEN.SEQUENCE`. The first one may be a file that an earlier term left behind. */
  #checkSave(holder: Term | undefined, before: string | undefined, after: string | undefined): void {
    if (holder === undefined) this.#fail(`the state ${after} is saved while the role is vacant`);
    else if (before === undefined || after === before) return;
    else if (after === undefined || !this.#isFrom(holder, after))
      this.#fail(`the state ${after} is saved during term ${holder.token}`);
    else if (!includesState(after, before)) this.#fail(`the state is rolled back from ${before} to ${after}`);
  }
}

/** Checks whether the state `stored` is `written` or a later one. */
export function includesState(stored: string | undefined, written: string): boolean {
  const [token = 0, sequence = 0] = stored?.split('.').map(Number) ?? [];
  const [writtenToken, writtenSequence] = written.split('.').map(Number);
  return token > writtenToken! || (token === writtenToken && sequence >= writtenSequence!);
}
