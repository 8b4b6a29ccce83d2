/**
 * Campaigns, proclaims, resigns and observes. Observers see only real leaders, in order, and
 * eventually the current one.
 */
import { Election, type KeyValue, Session } from '@quorate/client';
import { chance } from '../../cluster/random.ts';
import type { Actor } from './client-workload.ts';
import { Contenders, type Hold } from './contenders.ts';

const name = 'queue/leader';

export class Elections extends Contenders {
  /** The last leader that each observer saw. */
  readonly #observed = new Map<Actor, KeyValue | undefined>();

  override start(): void {
    super.start();
    this.spawn('candidate', 2 + this.random.below(2), (actor) => {
      this.repeat(actor, 'a campaign', () => this.withSession(actor, (session) => this.#lead(actor, session)));
    });
    this.spawn('observer', 1, (actor) => this.#observe(actor));
  }

  protected override missing(): string | undefined {
    for (const [{ id, process: simProcess }, leader] of this.#observed) {
      const isBehind = this.phase === 'healed' && (leader?.modRevision ?? 0) <= this.healedRevision;
      if (simProcess.alive && isBehind) return `${id} to observe a new leader`;
    }
    return super.missing();
  }

  async #lead(actor: Actor, session: Session): Promise<boolean> {
    const election = new Election(session, name);
    let hasLed = false;
    do {
      if (!(await this.contend(actor, session, (limits) => election.campaign(this.newId(actor), limits)))) continue;
      const token = election.position!.revision;
      const isBelieved = (): boolean => election.isLeader && election.position?.revision === token;
      const hold: Hold = { actor, name, token, isOwner: election.isOwner(), isBelieved };
      await Promise.all([this.hold(hold), this.attempt(this.#proclaim(actor, election))]);
      hasLed = true;
      await this.release(hold, () => election.resign(this.limits(actor)));
    } while (this.phase === 'faults' && session.isAlive && chance(this.random, 70));
    return hasLed;
  }

  async #proclaim(actor: Actor, election: Election): Promise<void> {
    const token = election.position!.revision;
    await this.rest(actor, 500);
    const value = this.newId(actor);
    await election.proclaim(value, this.limits(actor));
    const change = this.history.changes.findLast((one) => one.value === value);
    this.expect(change?.createRevision === token, () => `${actor.id} proclaimed ${value} without being the leader`);
    const leader = await election.leader(this.limits(actor));
    this.#checkLeader(actor, leader);
    this.expect(leader.createRevision >= token, () => `${actor.id} was told of an earlier leader`);
  }

  async #observe(actor: Actor): Promise<void> {
    this.#observed.set(actor, undefined);
    const session = await Session.open(actor.space, { timeoutMs: Number.POSITIVE_INFINITY });
    session.orphan();
    for await (const { kv } of new Election(session, name).observe()) {
      const last = this.#observed.get(actor);
      const order = kv.createRevision - (last?.createRevision ?? 0) || kv.modRevision - last!.modRevision;
      this.expect(order > 0, () => `${actor.id} observed ${kv.value} after ${last?.value}`);
      this.#checkLeader(actor, kv);
      this.#observed.set(actor, kv);
    }
    this.expect(actor.isClosing(), () => `${actor.id} stopped observing`);
  }

  #checkLeader(actor: Actor, { value, createRevision }: KeyValue): void {
    const [first] = this.history.under(`${name}/`);
    const isAhead = first !== undefined && first.createRevision < createRevision;
    this.expect(!isAhead, () => `${actor.id} was told that ${value} leads, while ${first?.value} does`);
  }
}
