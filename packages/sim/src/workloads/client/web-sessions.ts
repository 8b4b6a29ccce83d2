/**
 * A web session store. A session stays until its user logs out, and no request that is still in
 * flight can then bring it back.
 */
import { promisify } from 'node:util';
import { SessionStore } from '@quorate/recipes/fastify-session';
import { chance, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload } from './client-workload.ts';

interface Login {
  readonly id: string;
  readonly user: string;
  /** `ending` from the start of the first logout that may affect it. */
  state: 'active' | 'ending' | 'ended';
}

const users = ['ann', 'bob'];

export class WebSessions extends ClientWorkload {
  /** The sessions whose first write was acknowledged. */
  readonly #logins: Login[] = [];
  /**
   * The users who have tried to end all their sessions, which may take effect at any later time.
   */
  readonly #leavers = new Set<string>();
  readonly #lateWrite = this.sometimes('a session is written after its logout', 20);

  start(): void {
    this.history.onChange(({ key, value }) => {
      const login = this.#logins.find(({ id }) => key === `session/${id}`);
      const isRestored = login?.state === 'ended' && value !== undefined && value !== 'null';
      this.expect(!isRestored, () => `session ${login?.id} was restored after its logout`);
    });
    this.spawn('web', 2, (actor) => {
      const store = new SessionStore(actor.space, { userOf: ({ user }) => user });
      this.repeat(actor, 'a request', () => this.#request(actor, store), 700);
      this.repeat(actor, 'a logout', () => this.#logOut(actor, store), 3_000);
    });
  }

  async #request(actor: Actor, store: SessionStore): Promise<void> {
    const save = ({ id, user }: Login): Promise<void> =>
      promisify(store.set.bind(store))(id, { cookie: {}, user } as { cookie: object });
    if (this.#logins.length === 0 || chance(this.random, 25)) {
      const login: Login = { id: this.newId(actor), user: pick(this.random, users), state: 'active' };
      await save(login);
      this.#logins.push(login);
      return;
    }
    const login = pick(this.random, this.#logins.slice(-3));
    const hadEnded = login.state === 'ended';
    const session = await promisify(store.get.bind(store))(login.id);
    const mustExist = login.state === 'active' && !this.#leavers.has(login.user);
    this.expect(session ? !hadEnded : !mustExist, () => `session ${login.id} is ${session ? 'still there' : 'lost'}`);
    await this.rest(actor, 500);
    this.#lateWrite(login.state === 'ended');
    await save(login);
  }

  async #logOut(actor: Actor, store: SessionStore): Promise<boolean> {
    if (this.#logins.length === 0) return false;
    const login = pick(this.random, this.#logins.slice(-3));
    const isEverywhere = login.user === users[0] && chance(this.random, 50);
    const affected = isEverywhere ? this.#logins.filter(({ user }) => user === login.user) : [login];
    for (const one of affected) if (one.state === 'active') one.state = 'ending';
    if (isEverywhere) {
      this.#leavers.add(login.user);
      await store.endSessionsOf(login.user, this.limits(actor));
    } else await promisify(store.destroy.bind(store))(login.id);
    for (const one of affected) one.state = 'ended';
    return true;
  }
}
