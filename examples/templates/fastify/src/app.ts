import { randomBytes } from 'node:crypto';
import fastifyCookie from '@fastify/cookie';
import fastifySession from '@fastify/session';
import { type FastifyInstance, type FastifyServerOptions, fastify } from 'fastify';
import type { Quorate } from 'quorate';
import { SessionStore } from 'quorate/fastify-session';

declare module 'fastify' {
  interface Session {
    user?: string;
  }
}

interface Setting {
  readonly value: unknown;
  readonly editedBy: string;
}

const loginSchema = { body: { type: 'object', required: ['user'], properties: { user: { type: 'string' } } } };
const editSchema = { headers: { type: 'object', properties: { 'if-match': { type: 'string', pattern: '^"\\d+"$' } } } };

export async function buildApp(db: Quorate, options: FastifyServerOptions = {}): Promise<FastifyInstance> {
  const app = fastify(options);
  // The first replica to start creates the secret, and all replicas share it.
  const secret = await db.text.update('session-secret', (known = randomBytes(32).toString('hex')) => known);
  await app.register(fastifyCookie);
  await app.register(fastifySession, {
    secret,
    store: new SessionStore(db),
    cookie: { secure: 'auto', sameSite: 'lax' },
    saveUninitialized: false,
  });

  // Succeeds while the cluster has a quorum.
  app.get('/health', async () => {
    await db.text.get('health', { timeoutMs: 2_000 });
    return { isHealthy: true };
  });

  // Check a password here, or use your identity provider.
  app.post<{ Body: { user: string } }>('/login', { schema: loginSchema }, async (request) => {
    await request.session.regenerate();
    request.session.user = request.body.user;
    return { user: request.body.user };
  });

  const { json } = db.namespace('settings/');
  // An in-memory map that reflects changes from any replica within milliseconds.
  const settings = await json.follow<Setting>('');
  app.get('/settings', async () => Object.fromEntries(settings));

  app.get<{ Params: { name: string } }>('/settings/:name', async ({ params }, reply) => {
    const { value, revision } = await json.entry<Setting>(params.name);
    if (value === undefined) return reply.callNotFound();
    return reply.header('etag', `"${revision}"`).send(value);
  });

  // Send the setting's ETag in If-Match, or omit the header for a new setting.
  app.put<{ Params: { name: string } }>('/settings/:name', { schema: editSchema }, async (request, reply) => {
    const { user } = request.session;
    if (user === undefined) return reply.code(401).send({ message: 'log in first' });
    const ifRevision = Number(request.headers['if-match']?.slice(1, -1) ?? 0);
    const setting: Setting = { value: request.body, editedBy: user };
    const isSaved = await json.put(request.params.name, setting, { ifRevision });
    if (!isSaved) return reply.code(412).send({ message: 'the setting was modified concurrently: read it again' });
    return reply.code(204).send();
  });

  return app;
}
