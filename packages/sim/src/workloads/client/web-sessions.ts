/**
 * A web session store. A session stays until its user logs out, and no request that is still in
 * flight can then bring it back. One with a short TTL is not returned after its deadline.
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
/** Outlasts every jump of a wall clock, each of which can be a day. */
const longTtl = 365 * 86_400;
const shortTtl = 1;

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
      const store = new SessionStore(actor.space, { ttl: longTtl, userOf: ({ user }) => user });
      const brief = new SessionStore(actor.space, { ttl: shortTtl });
      this.repeat(actor, 'a request', () => this.#request(actor, store), 700);
      this.repeat(actor, 'a logout', () => this.#logOut(actor, store), 3_000);
      this.repeat(actor, 'an idle session', () => this.#idle(actor, brief), 3_000);
    });
  }

  async #idle(actor: Actor, store: SessionStore): Promise<void> {
    const id = this.newId(actor);
    const deadlineMs = actor.space.clock.wallMs() + shortTtl * 1_050;
    await promisify(store.set.bind(store))(id, { cookie: {} });
    await this.rest(actor, 3_000);
    const startMs = actor.space.clock.wallMs();
    const session = await promisify(store.get.bind(store))(id);
    // The wall clock may jump back during the read.
    const isExpired = Math.min(startMs, actor.space.clock.wallMs()) >= deadlineMs;
    this.expect(!(isExpired && session), () => `session ${id} was returned after its deadline`);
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
