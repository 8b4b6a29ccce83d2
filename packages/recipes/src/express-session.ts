/**
 * A session store for Express' `express-session`.
 *
 * @module express-session
 */

import type { Limits, ValueSpace } from '@quorate/client';
import { type SessionData, Store } from 'express-session';
import { type Callback, callBack } from './sessions/callbacks.ts';
import { SessionRecords, type SessionStoreOptions } from './sessions/session-records.ts';

export type { SessionStoreOptions };

/**
 * Stores the sessions of `express-session` for all processes. A session expires with its cookie, or
 * up to 5% of its TTL later, even if the cluster was down. A request that does not change the
 * session writes only after those 5% have passed.
 *
 * Differences from the in-memory store:
 *
 * - A session whose cookie has no `maxAge` expires after the store's `ttl`.
 * - A destroyed session cannot be stored again for 24 hours. That includes one that a handler
 *   expired with a negative `maxAge`. `clear()` deletes these tombstones too, so it does not stop
 *   requests in flight.
 * - `cookie.expires` can lag by 5% until the response starts.
 * - A request that outlasts the date of its cookie does not end a session that other requests have
 *   renewed. A read-only request does not undo a concurrent change of `maxAge`.
 *
 * @example
 * ```ts
 * const options = { secret, resave: false, saveUninitialized: false };
 * app.use(session({ ...options, store: new SessionStore(db) }));
 * ```
 */
export class SessionStore extends Store {
  readonly #sessions: SessionRecords;

  /** Applications that share a cluster each need a namespace: `db.namespace('shop/')`. */
  constructor(db: ValueSpace, options?: SessionStoreOptions) {
    super();
    this.#sessions = new SessionRecords(db, options);
  }

  /** Reads a session. */
  get(id: string, callback: Callback<SessionData | undefined>): void {
    callBack(this.#sessions.get<SessionData>(id), callback);
  }

  /** Builds `req.session` from stored data. Called by `express-session`. */
  override createSession(...args: Parameters<Store['createSession']>): ReturnType<Store['createSession']> {
    const session = super.createSession(...args);
    this.#sessions.track(session);
    return session;
  }

  /** Writes a session. */
  set(id: string, session: SessionData, callback?: Callback<void>): void {
    callBack(this.#sessions.set(id, session), callback);
  }

  /** Stores the cookie of a session and resets its TTL. */
  override touch(id: string, session: SessionData, callback?: Callback<void>): void {
    callBack(this.#sessions.touch(id, session), callback);
  }

  /**
   * Destroys a session. Writes to its id, as from a request in flight, are ignored for 24 hours.
   */
  destroy(id: string, callback?: Callback<void>): void {
    callBack(this.#sessions.delete(id), callback);
  }

  /**
   * Logs a user out everywhere: destroys every stored session for which `userOf` returned `user`,
   * and returns their number. A request in flight cannot restore such a session.
   */
  endSessionsOf(user: string | number, limits?: Limits): Promise<number> {
    return this.#sessions.endSessionsOf(user, limits);
  }

  /** Reads all sessions, by their ids. */
  override all(callback: Callback<Record<string, SessionData>>): void {
    callBack(this.#sessions.all<SessionData>().then(Object.fromEntries), callback);
  }

  /** Counts the sessions. */
  override length(callback: Callback<number>): void {
    callBack(this.#sessions.count(), callback);
  }

  /** Deletes all sessions. */
  override clear(callback?: Callback<void>): void {
    callBack(this.#sessions.clear(), callback);
  }
}
