/**
 * Sends random requests through express-session, once with its `MemoryStore` and once with two
 * replicas of `SessionStore`. Its doc comment lists the intended differences.
 */
import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { promisify } from 'node:util';
import { fuzz, fuzzing } from '@quorate/base/testing';
import { SessionStore } from '@quorate/recipes/express-session';
import type { Request, RequestHandler, Response } from 'express';
import session, { type SessionData, type SessionOptions, type Store } from 'express-session';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  type Action,
  maxAges,
  secret,
  sessionIds,
  storeTtl,
  type Visit,
  visit,
  waitOutSlack,
} from './session-steps.ts';
import { TimedCluster, useFakeDate } from './timed-cluster.ts';

useFakeDate();

const settings = fc.record({
  rolling: fc.boolean(),
  resave: fc.constantFrom(false, false, true),
  saveUninitialized: fc.boolean(),
  maxAge: maxAges,
  hasUserOf: fc.boolean(),
});
/** Code outside a request, such as a WebSocket handler, changes sessions through `load` or `get`. */
const step = fc.record({ visit, source: fc.constantFrom(...Array(6).fill('request'), 'load', 'get') });

test('SessionStore behaves like MemoryStore', fuzzing, async () => {
  const cases = fc.tuple(settings, fc.array(step, { maxLength: 25, size: 'max' }));
  await fuzz(cases, 60, async ([{ maxAge, hasUserOf, ...flags }, steps]) => {
    const cluster = new TimedCluster();
    const options = { ...flags, secret, cookie: maxAge === null ? {} : { maxAge } };
    const memory = new session.MemoryStore();
    const reference = new Site([memory, memory], options);
    const storeOptions = { ttl: storeTtl, ...(hasUserOf && { userOf: ({ user }: { user?: string }) => user }) };
    const ours = new Site(
      [0, 1].map(() => new SessionStore(cluster.client(), storeOptions)),
      options,
    );
    for (const { visit, source } of steps) {
      waitOutSlack(cluster, visit.waitMs, Object.values(Reflect.get(memory, 'sessions')));
      const send = (site: Site) => (source === 'request' ? site.request(visit) : site.edit(visit, source));
      const expected = await send(reference);
      expect(await send(ours)).toEqual(expected);
      expectSameSessions(await ours.all(), await reference.all());
    }
  });
});

test('unlike MemoryStore, a read-only request keeps the maxAge that a concurrent one has set', async () => {
  const store = new SessionStore(new TimedCluster().client());
  const load = async () => (await promisify(store.load).call(store, 'a'))!;
  const cookie = Object.assign(new session.Cookie(), { maxAge: 60_000 });
  await promisify(store.set).call(store, 'a', { cookie } as SessionData);
  const [poll, login] = [await load(), await load()];
  login.cookie.maxAge = 86_400_000;
  await promisify(store.touch).call(store, 'a', login);
  await promisify(store.touch).call(store, 'a', poll);
  expect((await load()).cookie.originalMaxAge).toBe(86_400_000);
});

test('endSessionsOf spares the user who logged in next in the same browser', async () => {
  const store = new SessionStore(new TimedCluster().client(), { userOf: ({ user }) => user });
  const site = new Site([store], { secret, resave: false, saveUninitialized: false });
  const send = (...actions: Action[]) => site.request({ waitMs: 0, visitor: 0, replica: 0, actions });
  for (const user of ['ada', 'ben']) {
    await send({ kind: 'regenerate' });
    await send({ kind: 'write', user });
  }
  expect(await store.endSessionsOf('ada')).toBe(0);
  expect(await send()).toMatchObject({ found: { user: 'ben' } });
  expect(await store.endSessionsOf('ben')).toBe(1);
});

/** The stored expiry date may lag by 5% of the TTL, because `touch` skips writes for that long. */
function expectSameSessions(actual: Record<string, SessionData>, expected: Record<string, SessionData>): void {
  const undated = (sessions: typeof actual) =>
    Object.fromEntries(
      Object.entries(sessions).map(([id, data]) => [id, { ...data, cookie: { ...data.cookie, expires: undefined } }]),
    );
  expect(undated(actual)).toEqual(undated(expected));
  for (const [id, { cookie }] of Object.entries(expected)) {
    const lagMs = new Date(cookie.expires ?? 0).getTime() - new Date(actual[id]!.cookie.expires ?? 0).getTime();
    expect(lagMs).toBeGreaterThanOrEqual(0);
    expect(lagMs).toBeLessThanOrEqual((cookie.originalMaxAge ?? 0) * 0.05);
  }
}

/** The replicas of an application, and visitors who keep sending their cookies after they expire. */
class Site {
  readonly #stores: readonly Store[];
  readonly #replicas: readonly RequestHandler[];
  readonly #visitors = [0, 1].map(() => ({ cookie: '', id: 'none' }));

  constructor(stores: readonly Store[], options: SessionOptions) {
    const genid = sessionIds();
    this.#stores = stores;
    this.#replicas = stores.map((store) => session({ ...options, store, genid }));
  }

  async request({ visitor, replica, actions }: Visit): Promise<unknown> {
    const browser = this.#visitors[visitor]!;
    const message = Object.assign(new IncomingMessage(new Socket()), { url: '/', headers: { cookie: browser.cookie } });
    const [request, response] = [message as Request, new ServerResponse(message) as Response];
    const ended = new Promise((resolve) => Object.assign(response, { end: resolve }));
    await promisify(this.#replicas[replica]!)(request, response);
    const found = { ...request.session, id: request.sessionID, cookie: request.session.cookie.originalMaxAge };
    for (const action of actions) await perform(request, action);
    response.writeHead(200).end();
    await ended;
    const header = response.getHeader('set-cookie')?.toString();
    if (header !== undefined) Object.assign(browser, { cookie: header.split(';')[0], id: request.sessionID });
    return { found, header };
  }

  /** Changes a visitor's session without a request, which must not change when it expires. */
  async edit({ visitor, replica }: Visit, method: 'load' | 'get'): Promise<boolean> {
    const [store, { id }] = [this.#stores[replica]!, this.#visitors[visitor]!];
    const data = await promisify(store[method] as Store['get']).call(store, id);
    if (data) await promisify(store.set).call(store, id, Object.assign(data, { editedAt: Date.now() }));
    return Boolean(data);
  }

  async all(): Promise<Record<string, SessionData>> {
    const store = this.#stores[0]!;
    return (await promisify(store.all!).call(store)) as Record<string, SessionData>;
  }
}

async function perform({ session: current }: Request, action: Action): Promise<void> {
  if (action.kind === 'write') Object.assign(current, { user: action.user });
  else if (action.kind === 'setMaxAge') Object.assign(current.cookie, { maxAge: action.maxAge });
  else if (action.kind === 'touch') current.touch();
  else {
    const error = await new Promise((resolve) => current[action.kind](resolve));
    // Reloading fails for a session that was never stored, which the comparison of the stores covers.
    if (error && action.kind !== 'reload') throw error;
  }
}
