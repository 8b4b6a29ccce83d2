/**
 * A session store for Fastify's `@fastify/session`.
 *
 * @module fastify-session
 */

import type { Limits, ValueSpace } from '@quorate/client';
import { type Callback, callBack } from './sessions/callbacks.ts';
import type { WithCookie } from './sessions/session-cookie.ts';
import { SessionRecords, type SessionStoreOptions } from './sessions/session-records.ts';

export type { SessionStoreOptions };

/**
 * Stores the sessions of `@fastify/session` for all processes. A session expires with its cookie,
 * or up to 5% of its TTL later, even if the cluster was down.
 *
 * Fastify itself enforces the exact date of the cookie, and writes on every request unless
 * `rolling` is false.
 *
 * Differences from the in-memory store:
 *
 * - A session whose cookie has no `maxAge` expires after the store's `ttl`.
 * - A destroyed session cannot be stored again for 24 hours. That includes one that a handler
 *   expired with a negative `maxAge`.
 * - Sessions are stored as JSON, so a `Date` comes back as a string, and requests do not share
 *   objects.
 * - An expired session is deleted, so the next one does not inherit its cookie options.
 *
 * @example
 * ```ts
 * app.register(fastifySession, { store: new SessionStore(db), secret });
 * ```
 */
export class SessionStore {
  readonly #sessions: SessionRecords;

  /** Applications that share a cluster each need a namespace: `db.namespace('shop/')`. */
  constructor(db: ValueSpace, options?: SessionStoreOptions) {
    this.#sessions = new SessionRecords(db, options);
  }

  /** Reads a session. */
  get<Session extends WithCookie>(id: string, callback: Callback<Session | null | undefined>): void {
    callBack(this.#sessions.get<Session>(id), callback);
  }

  /** Writes a session. */
  set(id: string, session: WithCookie, callback: Callback<void>): void {
    callBack(this.#sessions.set(id, session), callback);
  }

  /**
   * Replaces a session, unless it was destroyed or regenerated, which is an error with the code
   * `ENOENT`. Called by `@fastify/session` 11.2 and later.
   */
  compareAndSet(id: string, expectedGeneration: string, session: WithCookie, callback: Callback<void>): void {
    const replace = async (): Promise<void> => {
      if (await this.#sessions.compareAndSet(id, expectedGeneration, session)) return;
      throw Object.assign(new Error('the session has expired, or was destroyed or regenerated'), { code: 'ENOENT' });
    };
    callBack(replace(), callback);
  }

  /**
   * Destroys a session. Writes to its id, as from a request in flight, are ignored for 24 hours.
   */
  destroy(id: string, callback: Callback<void>): void {
    callBack(this.#sessions.delete(id), callback);
  }

  /**
   * Logs a user out everywhere: destroys every stored session for which `userOf` returned `user`,
   * and returns their number. A request in flight cannot restore such a session.
   */
  endSessionsOf(user: string | number, limits?: Limits): Promise<number> {
    return this.#sessions.endSessionsOf(user, limits);
  }
}
