/** Records in the store which replicas serve a Socket.IO namespace. See docs/internals/pubsub.md. */
import { once } from 'node:events';
import { Deferred, sleep } from '@quorate/base';
import { ClosedError, Session, type ValueSpace } from '@quorate/client';
import { isTransient, retryDelayMs } from '@quorate/client/internal';
import { publisherPrefix } from '../pubsub/format.ts';
import { ttlMax } from '../shared/lease-ttl.ts';

/** Invariant: a replica registers only after it has subscribed, so it receives every later request. */
export class Registration {
  readonly #db: ValueSpace;
  readonly #prefix: string;
  readonly #uid: string;
  readonly #ttl: number;
  readonly #closed = new AbortController();
  /** The session of the latest attempt to register. */
  #session: Session | undefined;

  constructor(db: ValueSpace, channel: string, uid: string, ttlMs: number) {
    this.#db = db;
    // Every publisher may use this prefix. The quotes keep `/a` from listing the replicas of `/a/b`.
    this.#prefix = `${publisherPrefix}${JSON.stringify(channel)}/`;
    this.#uid = uid;
    this.#ttl = Math.min(Math.max(Math.ceil(ttlMs / 1_000), 1), ttlMax);
  }

  /** Keeps this replica registered until it is closed. Resolves once it is registered, rejected or closed. */
  start(onProblem: (problem: unknown) => void): Promise<void> {
    const settled = new Deferred<void>();
    void this.#maintain((problem) => {
      onProblem(problem);
      if (!isTransient(problem)) settled.resolve();
    }).then(() => settled.resolve());
    return settled.promise;
  }

  /** Returns the uids of the other registered replicas. The read is linearizable, so it fails in an outage. */
  async others(signal: AbortSignal): Promise<string[]> {
    const { kvs } = await this.#db.kv.get(this.#prefix, { prefix: true, keysOnly: true }, { signal });
    const prefixBytes = Buffer.byteLength(this.#prefix);
    return kvs.map(({ key }) => key.toString('utf8', prefixBytes)).filter((uid) => uid !== this.#uid);
  }

  /** Never rejects, because a lease that cannot be revoked expires. */
  async close(timeoutMs: number): Promise<void> {
    this.#closed.abort();
    await this.#session?.close({ timeoutMs }).catch(() => {});
  }

  /** Calls `onAttempt` with the error of each attempt, or with undefined if it succeeds. */
  async #maintain(onAttempt: (problem: unknown) => void): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        if (!this.#session?.isAlive) {
          // Revoking it would delete the key before the next lease holds it.
          this.#session?.orphan();
          this.#session = await Session.open(this.#db, { ttl: this.#ttl, signal });
        }
        const { lease, done } = this.#session;
        await this.#db.kv.put(this.#prefix + this.#uid, '', { lease }, { signal, retry: 'always' });
        onAttempt(undefined);
        if (!done.aborted) await once(done, 'abort');
        if (done.reason instanceof ClosedError) break;
      } catch (error) {
        if (signal.aborted || error instanceof ClosedError) break;
        onAttempt(error);
        await sleep(this.#db.clock, retryDelayMs(error), signal);
      }
    }
    // A session can open after `close`.
    this.#session?.orphan();
  }
}
