/**
 * A member of a standby group: registers itself, acquires a role when it is eligible, and holds it.
 */

import { Deferred, Notifier, unlessAborted } from '@quorate/base';
import { ClosedError, type Limits, type Space } from '@quorate/client';
import { callListener, errorText, pause, retryDelayMs, within } from '@quorate/client/internal';
import { withExpiry } from './certificate-expiry.ts';
import { type Decision, decide } from './decide.ts';
import { GroupWatch } from './group-watch.ts';
import { type HeldRole, Role, StandbyStop } from './held-role.ts';
import { GroupKeys } from './keys.ts';
import { LastSeen } from './last-seen.ts';
import { watchLeases } from './lease-watch.ts';
import {
  checkMemberOptions,
  type StandbyChange,
  type StandbyMemberEvents,
  type StandbyMemberOptions,
  type StandbyRole,
} from './member-options.ts';
import { NeighbourWatch } from './neighbour-watch.ts';
import { neighboursIn } from './placement.ts';
import { Problems } from './problems.ts';
import { ProgramHealth } from './program-health.ts';
import type { ActiveRecord, LastRecord } from './records.ts';
import { NameTakenError, Registration } from './registration.ts';
import { isInLastSecond } from './seen-lease.ts';
import type { StandbySettings } from './settings.ts';
import { type StandbyStatus, statusOf } from './status.ts';
import type { OwnRecords } from './transactions.ts';

/** Time for the watch to catch up after a transaction's comparison failed. */
const refusedMs = 500;
/** Maximum time that a role waits for its colocated groups to stop. */
const companyMaxMs = 30_000;
const never = Number.POSITIVE_INFINITY;

/**
 * Low-level membership API for supervisors that start and stop the program themselves. To run a
 * function, use {@link StandbyGroup}.
 *
 * ```ts
 * const member = new StandbyMember(client, 'reports', { name: 'host-1' });
 * for (;;) {
 *   const role = await member.take({ signal });
 *   await runUntil(role.signal); // must stop before role.deadlineMs
 *   await role.release();
 * }
 * ```
 */
export class StandbyMember {
  readonly group: string;
  readonly name: string;
  readonly #space: Space;
  readonly #keys: GroupKeys;
  readonly #options: StandbyMemberOptions & StandbyMemberEvents;
  readonly #watch: GroupWatch;
  readonly #neighbours: NeighbourWatch;
  readonly #problems: Problems;
  readonly #health = new ProgramHealth();
  /** Fires on any event that may change the next decision. */
  readonly #changed = new Notifier();
  readonly #leaving = new AbortController();
  readonly #over = new AbortController();
  readonly #running: Promise<void>;
  #registration: Registration | undefined;
  #held: Role | undefined;
  #taker: Deferred<HeldRole> | undefined;
  #role: StandbyRole = 'stopped';
  #since: string;
  /** True if the stored member record is out of date. */
  #isUnwritten = false;

  /** Registers in the background. Throws TypeError for an invalid option. */
  constructor(space: Space, group: string, options: StandbyMemberOptions & StandbyMemberEvents) {
    checkMemberOptions(options);
    this.group = group;
    this.name = options.name;
    this.#space = space;
    this.#keys = new GroupKeys(group);
    this.#options = options;
    this.#since = this.#now();
    this.#problems = new Problems((problem) => {
      const expired = withExpiry(problem, options.certificateEndsAt, space.clock.wallMs());
      callListener(options.onProblem, expired ?? problem);
    });
    this.#watch = new GroupWatch(space, this.#keys, {
      signal: this.#over.signal,
      onChange: () => this.#changed.notify(),
      onProblem: (problem) => this.#problems.set('watch', problem),
    });
    this.#neighbours = new NeighbourWatch(space, {
      signal: this.#over.signal,
      onChange: () => {
        this.#watch.view.neighboursSinceMs = space.clock.nowMs();
        this.#changed.notify();
      },
      onProblem: (problem) => this.#problems.set('neighbours', problem),
    });
    this.#watch.view.neighbours = this.#neighbours.neighbours;
    void watchLeases(space, {
      view: this.#watch.view,
      changed: this.#changed,
      signal: this.#over.signal,
      isNeeded: () => this.#held === undefined,
    });
    this.#running = this.#run();
  }

  /** The member's current role. */
  get role(): StandbyRole {
    return this.#role;
  }

  /** The group's status as cached by this member; undefined until it has been read. */
  get status(): StandbyStatus | undefined {
    const { view } = this.#watch;
    return view.settings === undefined ? undefined : statusOf(this.group, { view, wallMs: this.#space.clock.wallMs() });
  }

  /**
   * Waits until this member is active, without a default timeout. Rejects with the signal's reason,
   * with a {@link StandbyStop} after {@link close}, or with ClosedError if the client is closed.
   */
  async take(limits: Limits = {}): Promise<HeldRole> {
    if (this.#taker !== undefined || this.#held !== undefined)
      throw new Error('this member waits for a role already, or has one that is to be released first');
    const taker = new Deferred<HeldRole>();
    this.#taker = taker;
    this.#changed.notify();
    try {
      const scope = { clock: this.#space.clock, others: [this.#over.signal] };
      return await within(scope, limits, (signal) => unlessAborted(taker.promise, signal));
    } catch (error) {
      // The role may have been acquired concurrently with the abort.
      void taker.promise.then((role) => role.release());
      throw error;
    } finally {
      this.#taker = undefined;
    }
  }

  /**
   * Leaves the group. If the member is active, aborts the role's signal and waits for the role to
   * be released. Never rejects.
   */
  close(): Promise<void> {
    this.#leaving.abort(new StandbyStop('closed'));
    this.#changed.notify();
    return this.#running;
  }

  async #run(): Promise<void> {
    const { signal } = this.#leaving;
    let end: unknown;
    while (!signal.aborted && end === undefined) {
      try {
        await this.#belong();
        this.#problems.set('group', undefined);
      } catch (error) {
        if (error instanceof ClosedError) {
          end = error;
        } else if (!signal.aborted) {
          this.#problems.set('group', error);
          await pause(this.#space.clock, retryDelayMs(error), signal);
        }
      }
    }
    this.#over.abort(end ?? signal.reason);
    this.#changed.notify();
  }

  /** Joins the group and participates until the registration ends. */
  async #belong(): Promise<void> {
    const settings = await this.#ready();
    if (settings === undefined) return;
    const { signal } = this.#leaving;
    const who = { keys: this.#keys, name: this.name };
    const registration = await Registration.open(
      this.#space,
      who,
      { ttl: settings.failoverDelay, records: this.#records(), signal },
      { onRenewed: () => this.#renewed(), onProblem: (problem) => this.#problems.set('lease', problem) },
    );
    this.#registration = registration;
    registration.lost.addEventListener('abort', () => this.#changed.notify(), { once: true });
    const lastSeen = new LastSeen(this.#space, {
      ...who,
      record: () => this.#records().known,
      onProblem: (problem) => this.#problems.set('writing', problem),
    });
    this.#become({ role: 'standby', why: 'it is in the group' });
    try {
      await this.#serve(registration);
    } finally {
      await this.#leave(registration, lastSeen);
    }
  }

  /**
   * Waits for valid settings and for the name to be free. Returns undefined if the member closes.
   */
  async #ready(): Promise<StandbySettings | undefined> {
    while (!this.#leaving.signal.aborted) {
      const changed = this.#changed.wait();
      const { settings, settingsProblem, members } = this.#watch.view;
      if (this.#watch.isOver) throw new ClosedError();
      const namesake = members.get(this.name);
      if (settings !== undefined && namesake === undefined) return settings;
      const problem = namesake === undefined ? settingsProblem : new NameTakenError(this.name, namesake.address);
      this.#problems.set('group', problem);
      await changed;
    }
    return undefined;
  }

  async #serve(registration: Registration): Promise<void> {
    const { clock } = this.#space;
    while (!registration.lost.aborted && !this.#leaving.signal.aborted) {
      const changed = this.#changed.wait();
      let untilMs: number;
      try {
        untilMs = await this.#step(registration);
        this.#problems.set('group', this.#watch.view.settingsProblem);
      } catch (error) {
        if (!registration.lost.aborted) this.#problems.set('group', error);
        untilMs = clock.nowMs() + retryDelayMs(error);
      }
      const delayMs = untilMs - clock.nowMs();
      const timer = delayMs === never ? undefined : clock.after(Math.max(delayMs, 0), () => this.#changed.notify());
      await changed;
      timer?.cancel();
    }
  }

  /** Performs the next action, and returns when to run again if nothing changes. */
  async #step(registration: Registration): Promise<number> {
    const { clock } = this.#space;
    const { view } = this.#watch;
    if (this.#held?.isReleased === true) await this.#giveBack(registration, this.#held);
    const held = this.#held;
    if (held !== undefined && isLost(view.slot(held.slot), held)) held.stop('lost');
    const { settings } = view;
    if (settings !== undefined && settings.failoverDelay !== registration.ttl) {
      if (!(await this.#changeTtl(registration, settings.failoverDelay))) return clock.nowMs() + refusedMs;
    }
    if (this.#health.advance(clock.nowMs())) {
      this.#since = this.#now();
      this.#isUnwritten = true;
    }
    if (this.#isUnwritten || registration.isOutdated(view)) {
      await registration.write(this.#records());
      this.#isUnwritten = false;
    }
    const followers = held === undefined ? [] : [...view.followers];
    if (settings !== undefined) this.#neighbours.follow([...neighboursIn(settings), ...followers]);
    const decision = decide(view, { name: this.name, held }, clock.nowMs());
    if (held !== undefined) {
      const untilMs = await this.#tellPhase(registration, held, decision);
      if (untilMs > clock.nowMs()) return untilMs;
    }
    if (decision.do === 'release') held?.stop(decision.why, decision.to, decision.detail);
    if (decision.do === 'take' && this.#taker !== undefined) return this.#take(registration, decision.slot);
    return Math.min(decision.do === 'wait' ? decision.untilMs : never, this.#health.nextMs);
  }

  /**
   * Publishes the role's phase, which tells colocated groups when to start and stop. Returns the
   * time until which the program must keep running for them.
   */
  async #tellPhase(registration: Registration, held: Role, decision: Decision): Promise<number> {
    const { view } = this.#watch;
    const { clock } = this.#space;
    const isLeaving = decision.do === 'release' && view.followers.size > 0;
    held.leavingMs = isLeaving ? (held.leavingMs ?? clock.nowMs()) : undefined;
    const phase = isLeaving ? 'stopping' : held.isReady ? undefined : 'starting';
    const { holder } = view.slot(held.slot);
    if (phase !== held.phase && holder?.token === held.token) {
      await registration.writeRole({ ...recordOf(holder), slot: held.slot, token: held.token, phase });
      held.phase = phase;
    }
    const hasCompany = [...view.followers].some((group) =>
      this.#neighbours.neighbours.get(group)?.some(({ machine }) => machine === this.name),
    );
    return hasCompany && held.leavingMs !== undefined ? held.leavingMs + companyMaxMs : 0;
  }

  async #take(registration: Registration, slot: number): Promise<number> {
    const { clock } = this.#space;
    const { view } = this.#watch;
    const last = view.slot(slot).last;
    const record = {
      address: this.#options.address ?? '',
      since: this.#now(),
      ordered: last?.to === this.name && last.ordered,
      phase: this.#options.reportsReady === true ? 'starting' : undefined,
    };
    const taken = await registration.take(view, slot, record);
    if (taken === undefined) return clock.nowMs() + refusedMs;
    const role = new Role(this.#space, {
      ...taken,
      slot,
      keys: this.#keys,
      stopMs: this.#options.stopMs,
      isStarting: this.#options.reportsReady === true,
      onChange: () => this.#changed.notify(),
    });
    this.#held = role;
    this.#health.started(clock.nowMs() + (view.settings?.takeBackDelay ?? 0) * 1_000);
    this.#become({ role: 'active', slot, token: role.token, why: reasonOf(last, this.name) });
    this.#extend(registration, role, registration.deadlineMs);
    if (this.#taker === undefined) void role.release();
    else this.#taker.resolve(role);
    return clock.nowMs();
  }

  /** Releases the role after the program has stopped. */
  async #giveBack(registration: Registration, role: Role): Promise<void> {
    const { slot, token } = role;
    const failed = await role.released;
    if (failed === undefined) this.#health.stopped();
    else this.#health.failed(failed, this.#space.clock.nowMs());
    this.#since = this.#now();
    const reason: unknown = role.signal.reason;
    const stop = reason instanceof StandbyStop ? reason : undefined;
    const last = { slot, token, name: this.name, to: stop?.next, ordered: stop?.why === 'switch', at: this.#since };
    await registration.release(last, this.#records());
    this.#held = undefined;
    role.end();
    const why = failed === undefined ? (stop?.message ?? 'its program has ended') : `its program failed: ${failed}`;
    this.#become({ role: 'standby', slot, token, why });
  }

  async #changeTtl(registration: Registration, ttl: number): Promise<boolean> {
    const held = this.#held;
    if (held === undefined) return registration.changeTtl(ttl, this.#records(), undefined);
    const { holder } = this.#watch.view.slot(held.slot);
    // The view will catch up.
    if (holder?.token !== held.token) return false;
    const { slot, token, phase } = held;
    const isChanged = await registration.changeTtl(ttl, this.#records(), { ...recordOf(holder), slot, token, phase });
    this.#renewed();
    return isChanged;
  }

  async #leave(registration: Registration, lastSeen: LastSeen): Promise<void> {
    const isEnd = this.#leaving.signal.aborted;
    const held = this.#held;
    if (held !== undefined) {
      held.stop(isEnd ? 'closed' : 'lost');
      await held.released;
      await this.#giveBack(registration, held);
    }
    const reason: unknown = isEnd ? this.#leaving.signal.reason : registration.lost.reason;
    this.#become({ role: 'stopped', why: errorText(reason) });
    this.#registration = undefined;
    await Promise.all([
      lastSeen.end(),
      registration.end(isEnd ? { ...this.#records().known, ended: true } : undefined),
    ]);
  }

  /** Extends the role after its lease was renewed or replaced. */
  #renewed(): void {
    const registration = this.#registration;
    const held = this.#held;
    if (registration === undefined || held === undefined) return;
    const { deadlineMs } = registration;
    if (deadlineMs <= held.deadlineMs || !isInLastSecond(held.deadlineMs, this.#space.clock.nowMs())) {
      this.#extend(registration, held, deadlineMs);
      return;
    }
    // Standbys may already assume that the lease is expiring, until they see this write.
    void registration.touchRole(held).then((isTold) => {
      if (!isTold || this.#held !== held || deadlineMs <= held.deadlineMs) return;
      this.#extend(registration, held, Math.min(deadlineMs, registration.deadlineMs));
    });
  }

  #extend({ ttl }: Registration, held: Role, deadlineMs: number): void {
    held.extend(deadlineMs, ttl);
    callListener(this.#options.onDeadline, deadlineMs);
  }

  #become(change: StandbyChange): void {
    this.#role = change.role;
    callListener(this.#options.onRole, change);
  }

  #records(): OwnRecords {
    const { address = '', priority = 0, realm = '', servesBelow = false, spareFor } = this.#options;
    const { user = '', certificateEndsAt } = this.#options;
    const { failures, failing } = this.#health;
    const own = { address, priority, realm, servesBelow, spareFor, since: this.#since, failures, failing };
    const member = { ...own, knowsPlacement: true };
    const login = { user, certificateEndsAt: certificateEndsAt?.toISOString() };
    return { member, known: { ...member, ...login, seenAt: this.#now(), ended: false } };
  }

  #now(): string {
    return new Date(this.#space.clock.wallMs()).toISOString();
  }
}

/** Checks whether the role's key was deleted or now belongs to another holder. */
function isLost(
  { holder, changedAt }: { readonly holder: { readonly token: number } | undefined; readonly changedAt: number },
  { token }: Role,
): boolean {
  return changedAt > token && holder?.token !== token;
}

/** Strips the lease and revision metadata from a role's record. */
function recordOf({ name, address, since, ordered, phase }: ActiveRecord): ActiveRecord {
  return { name, address, since, ordered, phase };
}

/** Describes why a member became active. */
function reasonOf(last: LastRecord | undefined, name: string): string {
  if (last?.to === name) return last.ordered ? 'an operator gave it the role' : `${last.name} gave it the role`;
  return last === undefined || last.name === '' ? 'nobody was active before' : `${last.name} was active before`;
}
