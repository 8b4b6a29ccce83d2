/**
 * Sessions that share a client's keep-alive stream. One that claims to be alive has its lease, a
 * lost one aborts its signal, and one on a healthy cluster survives a broken connection.
 */
import { sleep } from '@quorate/base';
import { Session } from '@quorate/client';
import { chance } from '../../cluster/random.ts';
import type { WorkloadContext, WorkloadType } from '../workload.ts';
import { type Actor, ClientWorkload, clientWorkload } from './client-workload.ts';

class Sessions extends ClientWorkload {
  /** Sessions by the key that is attached to their lease. */
  readonly #sessions = new Map<string, { readonly actor: Actor; readonly session: Session }>();

  constructor(context: WorkloadContext, name: string) {
    super(context, name);
    this.history.onRevision((changes) => {
      for (const { key, value } of changes) if (value === undefined) this.#checkEnded(key);
    });
    this.spawn('tenant', 3, (actor) => {
      for (let i = 0; i < 2; i++) this.repeat(actor, 'keeping a session alive', () => this.#use(actor, i === 0));
    });
  }

  protected override missing(): string | undefined {
    const [kept] = this.phase === 'stopped' ? this.history.under('') : [];
    return kept && `the session of ${kept.key} to expire`;
  }

  async #use(actor: Actor, breaksConnections: boolean): Promise<boolean> {
    const { space, clock, app } = actor;
    const ttl = 2 + this.random.below(2);
    const session = await Session.open(space, { ...this.limits(actor), ttl });
    const key = this.newId(actor);
    this.#sessions.set(key, { actor, session });
    try {
      await space.kv.put(key, '', { lease: session.lease }, { retry: 'always', signal: session.done });
      const endMs = this.nowMs + ttl * 1_000 * (this.phase === 'faults' ? this.random.below(4) : 1.2);
      if (this.phase === 'healed' && breaksConnections) clock.after(ttl * 400, () => app.resetConnections());
      while (this.nowMs < endMs && !session.done.aborted && this.phase !== 'stopped') await sleep(clock, 100);
      if (session.done.aborted) this.log(actor, `loses session ${key}: ${session.done.reason}`);
      return session.isAlive;
    } finally {
      if (this.phase === 'faults' && chance(this.random, 30)) session.orphan();
      else {
        await session.close();
        this.expect(!this.history.live.has(key), () => `${key} outlived its closed session`);
      }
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

export const sessionWorkload: WorkloadType = clientWorkload('client-sessions', 25, Sessions);
