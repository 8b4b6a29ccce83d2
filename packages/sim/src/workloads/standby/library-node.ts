/** A Node.js service that joins a group with `StandbyGroup`, and saves and fences its writes. */
import { type Clock, Deferred, sleep } from '@quorate/base';
import { type Client, KvError, op, RpcError } from '@quorate/client';
import { type ActiveRole, RoleLostError, StandbyGroup, StandbyStop } from '@quorate/standby';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import { includesState } from './checks/safety-checks.ts';
import { MemberNode } from './member-node.ts';
import type { OsProcess } from './os/host.ts';

/** Maximum time that the function takes to stop: most of 25% of the shortest failover delay. */
const stopMsMax = 400;

export class LibraryNode extends MemberNode {
  #crash: (() => void) | undefined;
  #deadlineMs = 0;

  breakProgram(): string | undefined {
    const crash = this.#crash;
    if (crash === undefined || this.process?.alive !== true) return undefined;
    this.process.after(0, crash);
    return `the function of ${this.name} throws`;
  }

  protected get leaveMsMax(): number {
    return stopMsMax + 1_000;
  }

  protected async run(self: OsProcess, db: Client, clock: Clock): Promise<void> {
    const { random } = this.site;
    const stop = new AbortController();
    self.handlers.set('SIGTERM', () => stop.abort());
    this.#crash = undefined;
    let token = 0;
    const group = new StandbyGroup(db, this.group.stored.name, {
      ...this.options,
      reportsReady: true,
      ...(chance(random, 30) && { stopMs: pick(random, [500, 5_000]) }),
      onRole: (change) => {
        token = change.token ?? token;
        this.site.context.trace.add(`${this.name} is ${change.role}: ${change.reason}`);
      },
      onDeadline: (deadlineMs) => {
        this.#deadlineMs = deadlineMs;
        this.group.deadlines.promised(token, this.site.nowMs, (deadlineMs - clock.nowMs()) / this.host.rate);
      },
      onProblem: () => {},
    });
    await group
      .run((role) => this.#serve(role, self, db, clock), { signal: stop.signal })
      .catch((error: unknown) => {
        if (!stop.signal.aborted) throw error;
      });
  }

  async #serve(role: ActiveRole, self: OsProcess, db: Client, clock: Clock): Promise<void> {
    const { site, group, host, app } = this;
    const { random } = site;
    const { signal, token } = role;
    let isOver = false;
    let isStopping = false;
    const leftMs = (): number => this.#deadlineMs - clock.nowMs();
    const instance = {
      wasReady: false,
      hasFailed: false,
      get isRunning() {
        return self.alive && !isOver;
      },
      get isStopping() {
        return isStopping || !self.alive;
      },
      get isCleanedUp() {
        return !this.isRunning;
      },
      get isFinished() {
        return !this.isRunning;
      },
      get isUnstoppable() {
        return site.nowMs < Math.max(app.pausedUntilMs, self.pausedUntilMs) + stopMsMax + 20;
      },
      get leftMs() {
        return leftMs();
      },
      written: undefined,
    };
    group.safety.started(host.name, role, instance);
    group.safety.restored(token, role.state?.toString());
    if (role.state !== undefined) site.reached('a state is restored');
    const over = new Deferred<void>();
    this.#crash = () => over.reject(new Error('the function failed'));
    const stop = (): void => {
      const term = group.stored.terms.get(token);
      if (term !== undefined && signal.reason instanceof StandbyStop && signal.reason.reason !== 'lost')
        group.policy?.stopping(term);
      isStopping = true;
      site.onTransition?.(group.stored.name, host.name);
      // A late abort leaves less time.
      const forMs = Math.min(
        chance(random, 50) ? random.below(stopMsMax) : 1,
        Math.max(leftMs() * 0.8, stopMsMax * 0.8),
      );
      clock.after(forMs, () => (chance(random, 20) ? over.reject(signal.reason) : over.resolve()));
    };
    if (signal.aborted || leftMs() <= 0) group.fail(`${host.name} starts its function too late`);
    signal.addEventListener('abort', stop, { once: true });
    clock.after(logUniform(random, 1, 500), () => {
      instance.wasReady = true;
      role.ready();
    });
    site.context.cluster.spawn(this.#work(role, db, clock, () => isOver));
    try {
      await over.promise;
    } catch (error) {
      instance.hasFailed = !signal.aborted;
      throw error;
    } finally {
      signal.removeEventListener('abort', stop);
      isOver = true;
      isStopping = true;
      this.#crash = undefined;
    }
  }

  /** Writes in bursts of concurrent saves. The last burst comes after the function has returned. */
  async #work(role: ActiveRole, db: Client, clock: Clock, isOver: () => boolean): Promise<void> {
    const { random, context } = this.site;
    for (let sequence = 0, isLast = false; !isLast && !['idle', 'over'].includes(this.site.phase); ) {
      await sleep(clock, logUniform(random, 100, 2_500));
      isLast = isOver();
      for (let count = pick(random, [1, 1, 2, 3]); count > 0; count--)
        context.cluster.spawn(this.#save(role, `${role.token}.${++sequence}`).catch(tolerate));
      if (isLast || chance(random, 20)) context.cluster.spawn(this.#writeFenced(role, db).catch(tolerate));
    }
  }

  async #save({ saveState, slot, token }: ActiveRole, state: string): Promise<void> {
    const { stored, fail } = this.group;
    const { random } = this.site;
    try {
      await saveState(state, chance(random, 30) ? { timeoutMs: logUniform(random, 2, 1_000) } : {});
    } catch (error) {
      if (!(error instanceof RoleLostError)) throw error;
      if (stored.slots[slot]!.holder?.token === token) fail(`a save with token ${token} is rejected during its term`);
      return;
    }
    if (!includesState(stored.slots[slot]!.state, state)) fail(`the acknowledged state ${state} was not saved`);
  }

  async #writeFenced({ isActive, key, token }: ActiveRole, db: Client): Promise<void> {
    const { succeeded, header } = await db.kv.txn({ compare: [isActive()], success: [op.get(key)] });
    const isHeld = this.site.context.cluster.truth.recordAt(key, header.revision)?.createRevision === token;
    if (succeeded !== isHeld)
      this.group.fail(`isActive() of token ${token} is ${succeeded} at revision ${header.revision}`);
    if (!isHeld) this.site.reached('a stale token is fenced off');
  }
}

/** Rethrows an error that faults cannot explain. */
function tolerate(error: unknown): void {
  if (!(error instanceof RpcError || error instanceof KvError)) throw error;
}
