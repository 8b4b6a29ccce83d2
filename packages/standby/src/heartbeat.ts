/**
 * A heartbeat that shows that a member can still write. The member's lease does not prove that: a
 * full cluster still renews leases, and etcd 3.4 does so even for users who can no longer log in.
 * The heartbeat key therefore has its own lease, renewed only after a successful write.
 */
import { sleep } from '@quorate/base';
import { type CallOptions, compare, op, type Space } from '@quorate/client';
import type { GroupKeys } from './keys.ts';
import type { KnownRecord } from './records.ts';

export interface HeartbeatOptions {
  readonly keys: GroupKeys;
  readonly name: string;
  readonly record: () => KnownRecord;
  /** Receives the error of a failed write, and undefined after a successful one. */
  readonly onProblem: (problem: unknown) => void;
}

const writeIntervalMs = 30_000;
/** TTL of the heartbeat key in seconds, long enough to survive two failed writes. */
const ttl = 90;
const call: CallOptions = { timeoutMs: 5_000, retry: 'always' };

export class Heartbeat {
  readonly #space: Space;
  readonly #options: HeartbeatOptions;
  readonly #ended = new AbortController();
  readonly #running: Promise<void>;
  #lease: bigint | undefined;

  constructor(space: Space, options: HeartbeatOptions) {
    this.#space = space;
    this.#options = options;
    this.#running = this.#run();
  }

  /** Stops the heartbeat and tries to delete its key. Never rejects. */
  async end(): Promise<void> {
    this.#ended.abort();
    await this.#running;
    if (this.#lease === undefined) return;
    await this.#space.lease.revoke(this.#lease, call).catch(() => undefined);
  }

  async #run(): Promise<void> {
    const { signal } = this.#ended;
    while (!signal.aborted) {
      try {
        await this.#write({ ...call, signal });
        this.#options.onProblem(undefined);
      } catch (error) {
        if (!signal.aborted) this.#options.onProblem(error);
      }
      await sleep(this.#space.clock, writeIntervalMs, signal);
    }
  }

  async #write(call: CallOptions): Promise<void> {
    const { kv, lease } = this.#space;
    const { keys, name, record } = this.#options;
    const key = keys.writes(name);
    const known = op.put(keys.known(name), JSON.stringify(record()));
    if (this.#lease !== undefined) {
      const isThere = compare.lease(key, '=', this.#lease);
      const { succeeded } = await kv.txn({ compare: [isThere], success: [known] }, call);
      if (succeeded) {
        await lease.keepAliveOnce(this.#lease, call);
        return;
      }
    }
    const { id } = await lease.grant(ttl, {}, call);
    this.#lease = id;
    await kv.txn({ success: [known, op.put(key, '', { lease: id })] }, call);
  }
}
