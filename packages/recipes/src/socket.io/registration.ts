/** Records in the store which replicas serve a Socket.IO namespace. See docs/internals/pubsub.md. */
import { once } from 'node:events';
import { Deferred, sleep } from '@quorate/base';
import { ClosedError, Session, type ValueSpace } from '@quorate/client';
import { isTransient, retryDelayMs } from '@quorate/client/internal';
import { publisherPrefix } from '../pubsub/format.ts';

/** Longest TTL in seconds. It limits how long a crashed replica delays requests, which a restart does not end. */
const ttlMax = 60;
const pollIntervalMs = 1_000;

/** Invariant: a replica registers only after it has subscribed, so it receives every later request. */
export class Registration {
  /** TTL of the lease, in seconds. */
  readonly ttl: number;
  readonly #db: ValueSpace;
  readonly #prefix: string;
  readonly #uid: string;
  readonly #closed = new AbortController();
  /** The session of the latest attempt to register. */
  #session: Session | undefined;

  constructor(db: ValueSpace, channel: string, uid: string, ttlMs: number) {
    this.#db = db;
    // Every publisher may use this prefix. The quotes keep `/a` from listing the replicas of `/a/b`.
    this.#prefix = `${publisherPrefix}${JSON.stringify(channel)}/`;
    this.#uid = uid;
    this.ttl = Math.min(Math.max(Math.ceil(ttlMs / 1_000), 1), ttlMax);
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

  /** Lists the uids of the other registered replicas until aborted. The reads are linearizable, so they fail in an outage. */
  async pollOthers(onListed: (uids: string[]) => void, signal: AbortSignal): Promise<void> {
    const prefixBytes = Buffer.byteLength(this.#prefix);
    while (!signal.aborted) {
      const { kvs } = await this.#db.kv.get(this.#prefix, { prefix: true, keysOnly: true }, { signal });
      onListed(kvs.map(({ key }) => key.toString('utf8', prefixBytes)).filter((uid) => uid !== this.#uid));
      await sleep(this.#db.clock, pollIntervalMs, signal);
    }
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
          this.#session = await Session.open(this.#db, { ttl: this.ttl, signal });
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
