/**
 * Sessions that share a client's keep-alive stream. One that claims to be alive has its lease, a
 * lost one aborts its signal, and one on a healthy cluster survives a broken connection. The
 * client's deadline is never more than a TTL after a member last received a grant or renewal.
 */
import { sleep } from '@quorate/base';
import { Session } from '@quorate/client';
import { type LeaseKeepAliveRequest, services } from '@quorate/proto';
import { chance } from '../../cluster/random.ts';
import { type Actor, ClientWorkload } from './client-workload.ts';

const { leaseGrant, leaseKeepAlive } = services.lease.methods;

export class Sessions extends ClientWorkload {
  protected override readonly lastResetPercent = 100;
  /** Sessions by the key that is attached to their lease. */
  readonly #sessions = new Map<string, { readonly actor: Actor; readonly session: Session }>();
  /** When a member last received a grant or renewal of each lease. */
  readonly #renewedMs = new Map<bigint, number>();
  readonly #lost = this.sometimes('a session is lost', 5);

  start(): void {
    this.history.onChange(({ key, value }) => {
      if (value === undefined) this.#checkEnded(key);
    });
    this.spawn('tenant', 2, (actor) => {
      // An embedded handle sends only some of its requests over a connection.
      if (this.topology.isRemote)
        actor.app.onRequest = (path, request) => {
          if (path !== leaseGrant.path && path !== leaseKeepAlive.path) return;
          this.#renewedMs.set((request as LeaseKeepAliveRequest).id, this.nowMs);
        };
      for (let i = 0; i < 2; i++) this.repeat(actor, 'keeping a session alive', () => this.#use(actor));
    });
  }

  protected override missing(): string | undefined {
    const [kept] = this.phase === 'stopped' ? this.history.under('') : [];
    return kept && `the session of ${kept.key} to expire`;
  }

  async #use(actor: Actor): Promise<boolean> {
    const { space, clock } = actor;
    const { nowMs: openedMs, phase } = this;
    const { isHealthy, downtimeMs } = this.topology;
    const ttl = 2 + this.random.below(2);
    const session = await Session.open(space, { ...this.limits(actor), ttl });
    const key = this.newId(actor);
    this.#sessions.set(key, { actor, session });
    if (!session.done.aborted) this.runIn(actor, () => this.#checkDeadlines(actor, session, ttl));
    try {
      await space.kv.put(key, '', { lease: session.lease }, { retry: 'always', signal: session.done });
      await this.stayInSection(actor, 10);
      const endMs = this.nowMs + ttl * 1_000 * (phase === 'faults' ? this.random.below(4) : 1.7);
      const outlastsFaults = chance(this.random, 30);
      const isWanted = (): boolean => (outlastsFaults ? this.phase !== 'stopped' : this.phase === phase);
      while (this.nowMs < endMs && !session.done.aborted && isWanted()) await sleep(clock, 100);
      this.#lost(session.done.aborted);
      if (session.done.aborted) this.log(actor, `loses session ${key}: ${session.done.reason}`);
      // A short takeover or election must not cost a session.
      const wasUp = isHealthy && this.topology.downtimeMs - downtimeMs <= 250 && !actor.isClosing();
      const mustSurvive =
        (wasUp || (this.isCalm && !actor.isClosing())) && this.hasAccurateClocks && this.hasRunSince(actor, openedMs);
      this.expect(session.isAlive || !mustSurvive, () => `${actor.id} lost session ${key} on a healthy cluster`);
      return session.isAlive;
    } finally {
      if (this.phase === 'faults' && chance(this.random, 30)) session.orphan();
      else {
        const { lastRevision } = this.context.cluster.truth;
        await session.close();
        // Delayed requests can recreate the lease and the key after the revocation. Those expire.
        const kept = this.history.live.get(key);
        const isGone = kept === undefined || kept.createRevision > lastRevision;
        this.expect(isGone, () => `${key} outlived its closed session`);
      }
    }
  }

  /** Shares the session's renewals to read its deadline. */
  async #checkDeadlines({ space, clock, id }: Actor, { lease, done }: Session, ttl: number): Promise<void> {
    const keepAlive = space.lease.keepAlive(lease, { signal: done });
    const check = (): void => {
      const untilMs = this.nowMs + keepAlive.validUntilMs! - clock.nowMs();
      // A grant with a request ID is not observed.
      const lateMs = untilMs - (this.#renewedMs.get(lease) ?? Number.POSITIVE_INFINITY) - ttl * 1_000;
      this.expect(!(lateMs > 1e-3), () => `${id} expects a lease to last ${lateMs.toFixed(1)} ms beyond its TTL`);
    };
    try {
      check();
      for await (const _ of keepAlive) check();
    } catch (error) {
      if (error !== done.reason) this.tolerate(error);
    }
  }

  #checkEnded(key: string): void {
    const { actor, session } = this.#sessions.get(key)!;
    const claimsAlive = this.hasAccurateClocks && actor.process.alive && session.isAlive;
    this.expect(!claimsAlive, () => `session ${key} has expired, but claims to be alive`);
    const isUnaware = (): boolean => !session.done.aborted && this.hasRunSince(actor, this.nowMs);
    this.expectSoonNot(isUnaware, `session ${key} has expired, but its signal was not aborted`);
  }
}
