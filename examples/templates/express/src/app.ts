import { randomBytes } from 'node:crypto';
import express, { type Express } from 'express';
import session from 'express-session';
import type { Quorate } from 'quorate';
import { SessionStore } from 'quorate/express-session';
import { RateLimiter } from 'quorate/rate-limiter';

declare module 'express-session' {
  interface SessionData {
    choice: string;
  }
}

export async function buildApp(db: Quorate): Promise<Express> {
  const app = express();
  // Succeeds while the cluster has a quorum.
  app.get('/health', async (_request, response) => {
    await db.text.get('health', { timeoutMs: 2_000 });
    response.json({ isHealthy: true });
  });

  // The first replica to start creates the secret, and all replicas share it.
  const secret = await db.text.update('session-secret', (known = randomBytes(32).toString('hex')) => known);
  app.use(
    session({
      secret,
      store: new SessionStore(db),
      cookie: { secure: 'auto', sameSite: 'lax', maxAge: 30 * 24 * 3_600_000 },
      // Sessions expire 30 days after the last visit.
      rolling: true,
      resave: false,
      saveUninitialized: false,
    }),
  );

  app.get('/', async (request, response) => {
    response.json({ yours: request.session.choice, results: await db.json.get('results') });
  });

  const limiter = new RateLimiter(db, 'votes', { points: 10, duration: 60 });
  app.put('/vote/:choice', async (request, response) => {
    const { isAllowed, retryAfterMs } = await limiter.consume(request.ip ?? 'unknown');
    if (!isAllowed) {
      response.set('retry-after', String(Math.ceil(retryAfterMs / 1_000))).sendStatus(429);
      return;
    }
    request.session.choice = request.params.choice;
    await db.text.put(`vote/${request.sessionID}`, request.params.choice);
    response.sendStatus(204);
  });

  return app;
}
