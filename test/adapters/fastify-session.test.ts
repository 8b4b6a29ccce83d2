/**
 * Sends random requests through @fastify/session, once with its `MemoryStore` and once with two
 * replicas of `SessionStore`. Its doc comment lists the intended differences.
 */
import { createRequire } from 'node:module';
import fastifyCookie from '@fastify/cookie';
import fastifySession, { type FastifySessionOptions, type SessionStore as Store } from '@fastify/session';
import { fuzz, fuzzing } from '@quorate/base/testing';
import { SessionStore } from '@quorate/recipes/fastify-session';
import fc from 'fast-check';
import fastify, { type FastifyRequest, type Session } from 'fastify';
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

type Plugin = typeof fastifySession;

/** 11.2 saves with `compareAndSet`. Its types cannot be imported too, because both versions extend those of Fastify. */
const versions: [version: string, plugin: Plugin][] = [
  ['11.1', fastifySession],
  ['11.2', createRequire(import.meta.url)('fastify-session-11.2')],
];

const settings = fc.record({
  rolling: fc.boolean(),
  saveUninitialized: fc.boolean(),
  maxAge: maxAges,
  hasUserOf: fc.boolean(),
});

test.for(versions)('%s: SessionStore behaves like MemoryStore', fuzzing, async ([, plugin]) => {
  const cases = fc.tuple(settings, fc.array(visit, { maxLength: 25, size: 'max' }));
  await fuzz(cases, 25, async ([{ maxAge, hasUserOf, ...flags }, visits]) => {
    const cluster = new TimedCluster();
    const options = { ...flags, secret, cookie: { secure: false, ...(maxAge !== null && { maxAge }) } };
    const sessions = new SerializingMap();
    const memory = new plugin.MemoryStore(sessions);
    const reference = await siteOf(plugin, [memory, memory], options);
    const storeOptions = { ttl: storeTtl, ...(hasUserOf && { userOf: ({ user }: { user?: string }) => user }) };
    const ours = await siteOf(
      plugin,
      [0, 1].map(() => new SessionStore(cluster.client(), storeOptions)),
      options,
    );
    for (const one of visits) {
      waitOutSlack(cluster, one.waitMs, sessions.values());
      const expected = await reference(one);
      expect(await ours(one)).toEqual(expected);
    }
  });
});

test.for(versions)('%s: endSessionsOf spares the user who logged in next in the same browser', async ([, plugin]) => {
  const store = new SessionStore(new TimedCluster().client(), { userOf: (session) => session.get('user') });
  const request = await siteOf(plugin, [store], { secret, cookie: { secure: false } });
  const send = (...actions: Action[]) => request({ waitMs: 0, visitor: 0, replica: 0, actions });
  for (const user of ['ada', 'ben']) {
    await send({ kind: 'regenerate' });
    await send({ kind: 'write', user });
  }
  expect(await store.endSessionsOf('ada')).toBe(0);
  expect(await send()).toMatchObject({ body: expect.stringContaining('"user":"ben"') });
  expect(await store.endSessionsOf('ben')).toBe(1);
});

/** By default, `MemoryStore` shares its objects with the requests and keeps expired sessions forever. */
class SerializingMap extends Map {
  override set(id: string, session: object): this {
    return super.set(id, JSON.stringify(session));
  }

  override get(id: string): Session | undefined {
    const session = this.has(id) ? JSON.parse(super.get(id)) : undefined;
    return Date.parse(session?.cookie.expires) <= Date.now() ? undefined : session;
  }
}

/** Starts a replica per store. Its visitors keep sending their cookies after they expire. */
async function siteOf(
  plugin: Plugin,
  stores: readonly Store[],
  options: FastifySessionOptions,
): Promise<(one: Visit) => Promise<unknown>> {
  const app = fastify().register(fastifyCookie);
  const idGenerator = sessionIds();
  for (const [replica, store] of stores.entries()) {
    app.register(async (scope) => {
      await scope.register(plugin, { ...options, store, idGenerator });
      scope.post<{ Body: Action[] }>(`/${replica}`, async (request) => {
        const found = JSON.stringify({ ...request.session, id: request.session.sessionId });
        for (const action of request.body) await perform(request, action);
        return found;
      });
    });
  }
  await app.ready();
  const cookies = ['', ''];
  return async ({ visitor, replica, actions }) => {
    const request = { url: `/${replica}`, headers: { cookie: cookies[visitor]! }, payload: actions };
    const { statusCode, body, headers } = await app.inject({ ...request, method: 'POST' });
    expect(statusCode, body).toBe(200);
    const header = headers['set-cookie']?.toString();
    if (header !== undefined) cookies[visitor] = header.split(';')[0]!;
    return { body, header };
  };
}

async function perform({ session }: FastifyRequest, action: Action): Promise<void> {
  if (action.kind === 'write') Object.assign(session, { user: action.user });
  else if (action.kind === 'setMaxAge') session.options({ maxAge: action.maxAge as number });
  else await (session[action.kind] as () => unknown)();
}
