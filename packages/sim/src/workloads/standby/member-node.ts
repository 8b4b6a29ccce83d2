/** A group's member on one host: a service that is restarted whenever its process exits. */
import type { Clock } from '@quorate/base';
import type { Client } from '@quorate/client';
import type { StandbyMemberOptions } from '@quorate/standby';
import type { AppContext, SimApp } from '../../apps/sim-app.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { chance, logUniform } from '../../cluster/random.ts';
import type { MemberHealth } from './checks/policy-checks.ts';
import { around } from './layout.ts';
import type { Host, OsProcess } from './os/host.ts';
import type { Group, Site } from './site.ts';

/** Time after a fault in which a member may still lose its lease or have a stale view. */
const recoveryMs = 2_500;

export abstract class MemberNode implements MemberHealth {
  readonly site: Site;
  readonly group: Group;
  readonly host: Host;
  readonly options: StandbyMemberOptions;
  /** The host and the group, such as `a.db`. */
  readonly name: string;
  readonly app: SimApp;
  diedMs = 0;
  /** The current main process. */
  protected process: OsProcess | undefined;
  #startedMs = 0;
  #leavingMs: number | undefined;
  /** Whether it was registered and undisturbed when it was asked to leave. */
  #wasHealthy = false;
  #disturbedUntilMs = 0;

  constructor(site: Site, group: Group, host: Host) {
    this.site = site;
    this.group = group;
    this.host = host;
    this.options = group.stored.options.get(host.name)!;
    this.name = `${host.name}.${group.stored.name}`;
    this.app = appsOf(site.context.cluster).add({ name: this.name, main: (context) => this.#main(context) });
  }

  get healthySinceMs(): number | undefined {
    return this.process?.alive === true && this.#leavingMs === undefined && !this.isDisturbed
      ? this.#startedMs
      : undefined;
  }

  get isDisturbed(): boolean {
    return this.site.phase !== 'calm' || this.site.nowMs <= this.#disturbedUntilMs;
  }

  get isLeaving(): boolean {
    return this.#leavingMs !== undefined;
  }

  /** Whether the current process is registered in the group. */
  get hasJoined(): boolean {
    const joinedMs = this.group.stored.members.get(this.host.name)?.joinedMs ?? -1;
    return this.process?.alive === true && !this.isLeaving && joinedMs > this.#startedMs;
  }

  /** Notes a fault, which suspends the checks that need a responsive member. */
  disturb(forMs: number): void {
    this.#disturbedUntilMs = Math.max(this.#disturbedUntilMs, this.site.nowMs + forMs + recoveryMs);
  }

  /** Asks the main process to leave the group. */
  terminate(): void {
    if (this.process?.alive !== true) return;
    const joinedMs = this.group.stored.members.get(this.host.name)?.joinedMs ?? Number.POSITIVE_INFINITY;
    if (!this.isLeaving) this.#wasHealthy = this.hasJoined && !this.isDisturbed && joinedMs < this.site.nowMs - 100;
    this.#leavingMs ??= this.site.nowMs;
    if (this.group.stored.termOf(this.host.name) !== undefined)
      this.site.reached('a member leaves gracefully while active');
    this.process.signal('SIGTERM');
  }

  /** Checks that nothing is overdue. */
  poll(): void {
    const sinceMs = Math.max(this.#leavingMs ?? Number.POSITIVE_INFINITY, this.#disturbedUntilMs);
    if (this.process?.alive === true && !this.isDisturbed && this.site.nowMs - sinceMs > this.leaveMsMax)
      this.group.fail(`${this.host.name} does not exit after SIGTERM`);
  }

  /** Notes that the host is about to lose all of its processes. */
  poweringOff(): void {
    this.disturb(0);
  }

  /** Makes the running program fail. Returns a description, or undefined if none is running. */
  abstract breakProgram(): string | undefined;

  /** Maximum duration of a graceful exit. */
  protected abstract get leaveMsMax(): number;

  /** Runs the member, and resolves once it has left the group after SIGTERM. */
  protected abstract run(self: OsProcess, db: Client, clock: Clock): Promise<void>;

  async #main(context: AppContext): Promise<void> {
    const { site, host } = this;
    const self = host.createProcess({ env: { KVCTL_USER: 'user:password' }, sim: context.process });
    this.process = self;
    this.#startedMs = site.nowMs;
    this.#leavingMs = undefined;
    self.onExit(() => this.#exited());
    const clock = driftingClock(context.clock, self);
    // A paused host starts nothing.
    await self.sim.later(0, () => {});
    await this.run(self, context.connect({ clock }), clock);
    this.#checkDeparture();
    self.after(0, () => self.exit([0, null]));
    await new Promise(() => {});
  }

  #checkDeparture(): void {
    const { name } = this.host;
    if (this.#leavingMs === undefined) this.group.fail(`${name} exits without being asked to`);
    else if (this.#wasHealthy && this.#disturbedUntilMs < this.#leavingMs)
      this.group.policy?.left(name, this.#leavingMs);
  }

  #exited(): void {
    const { site, app } = this;
    const { scheduler } = site.context;
    const { random } = site;
    this.diedMs = site.nowMs;
    // The process may have been killed by the host, which does not know its connections.
    app.resetConnections();
    const downMs = chance(random, 60) ? logUniform(random, 1, 500) : around(random, 2_000, 3_000);
    scheduler.after(downMs, () => {
      if (site.phase !== 'over') app.start();
    });
  }
}

/** Makes an application's clock follow the rate and wall time of its host. */
function driftingClock(clock: Clock, { host, clock: { wallMs } }: OsProcess): Clock {
  return {
    ...clock,
    wallMs,
    nowMs: () => clock.nowMs() * host.rate,
    after: (delayMs, run) => clock.after(delayMs / host.rate + 1e-6, run),
  };
}
