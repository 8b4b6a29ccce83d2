/**
 * Tools edit, delete and load the raw keys of a collection that an application is using, and are killed
 * halfway. At every revision, no entry is missing or stale, and no unique value has two owners.
 */
import { op, type RequestOp } from '@quorate/client';
import { Collection, DuplicateError } from '@quorate/recipes/collection';
import { commitWithEntries, createSchema, isDerived, type SendTxn } from '@quorate/recipes/collection/tool-writes';
import { chance, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload } from './client-workload.ts';
import { recordPrefix, schemaKey, stateOf, type User, violationsOf } from './collection-state.ts';

const ids = ['u0', 'u1', 'u2', 'u3'];

export class CollectionTools extends ClientWorkload {
  /** The keys of the collection at an earlier revision, as in a dump or a backup. */
  #dump: (readonly [key: string, value: string])[] = [];
  readonly #killed = this.sometimes('a load is killed halfway', 10);
  readonly #rejected = this.sometimes('a tool rejects a duplicate', 10);

  start(): void {
    this.history.onRevision(() => {
      const { live } = this.history;
      const state = stateOf(live);
      for (const violation of violationsOf(live, state)) this.expect(false, () => violation);
      if (state.users.size > 1 && chance(this.random, 30))
        this.#dump = Array.from(live, ([key, { value }]) => [key, value!]);
    });
    this.spawn('app', 1, (actor) => {
      const users = new Collection<User>(actor.space, 'users', { unique: ['email'], indexes: [['team', 'score']] });
      this.repeat(actor, 'a write', () => this.#write(actor, users), 500);
    });
    this.spawn('tool', 2, (actor) => {
      const send: SendTxn = (txn) => actor.space.kv.txn(txn);
      this.repeat(actor, 'an edit', () => this.#edit(actor, send), 500);
      this.repeat(actor, 'a load', () => this.#load(actor, send));
    });
  }

  async #write(actor: Actor, users: Collection<User>): Promise<void> {
    const ttl = chance(this.random, 20) ? { ttl: 2 } : {};
    try {
      await users.put(pick(this.random, ids), this.#drawUser(actor), ttl);
    } catch (error) {
      // Tools can add duplicates while there is no ready index, which fails the next build.
      const cause = error instanceof DuplicateError ? error : (error as Error).cause;
      if (!(cause instanceof DuplicateError)) throw error;
      if (cause !== error)
        await this.#commit(
          (txn) => actor.space.kv.txn(txn),
          [op.delete(schemaKey), op.delete(recordPrefix + cause.ids[1])],
        );
    }
  }

  async #edit(actor: Actor, send: SendTxn): Promise<void> {
    const put = (id: string): RequestOp => op.put(recordPrefix + id, JSON.stringify(this.#drawUser(actor)));
    const first = this.random.below(ids.length);
    const [one, other] = [ids[first]!, ids[(first + 1) % ids.length]!];
    const edits = [[put(one)], [put(one), put(other)], [put(one), op.delete(recordPrefix + other)]];
    const mistakes = [recordPrefix, 'collection/users/', schemaKey].map((key) => [op.delete(key, { prefix: true })]);
    this.disturb(actor);
    await this.#commit(send, pick(this.random, this.phase === 'faults' && chance(this.random, 15) ? mistakes : edits));
  }

  async #load(actor: Actor, send: SendTxn): Promise<void> {
    const dump = this.#dump;
    for (const [key, value] of dump) if (key === schemaKey) await createSchema(send, key, Buffer.from(value));
    for (const [key, value] of dump) {
      if (isDerived(key, Buffer.from(value))) continue;
      if (this.phase === 'faults' && this.calm === undefined && chance(this.random, 5)) {
        this.#killed();
        this.strike(actor, 'crashes');
      }
      await this.#commit(send, [op.put(key, value)]);
    }
  }

  async #commit(send: SendTxn, success: RequestOp[]): Promise<void> {
    try {
      await commitWithEntries(send, { success });
    } catch (error) {
      if (!(error instanceof DuplicateError)) throw error;
      this.#rejected();
    }
  }

  #drawUser(actor: Actor): User {
    const { random } = this;
    const [email, team] = [`e${random.below(3 * ids.length)}`, pick(random, ['red', 'blue'])];
    return { email, handle: null, team, score: random.below(3), tags: [], stamp: this.newId(actor) };
  }
}
