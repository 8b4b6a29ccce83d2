/** Decides when a new adapter knows the other replicas of its namespace. See docs/internals/pubsub.md. */
import { Deferred, type Timer } from '@quorate/base';
import type { ValueSpace } from '@quorate/client';
import { channelPrefix, decodeFrames } from '../pubsub/format.ts';
import { decodeMessage } from './codec.ts';

const announcementTimeoutMs = 5_000;
const replyTimeoutMs = 1_000;

export class Discovery {
  readonly #db: ValueSpace;
  readonly #channel: string;
  readonly #completed = new Deferred<void>();
  #timeout: Timer;
  #isComplete = false;
  #isAnnounced = false;
  #replyCount = 0;
  /** The number of other replicas, or undefined until the channel or a reply has revealed it. */
  #expectedCount: number | undefined;

  constructor(db: ValueSpace, channel: string) {
    this.#db = db;
    this.#channel = channel;
    this.#timeout = db.clock.after(announcementTimeoutMs, () => this.finish());
  }

  get isComplete(): boolean {
    return this.#isComplete;
  }

  get completed(): Promise<void> {
    return this.#completed.promise;
  }

  /** Like {@link completed}, but resolves after `waitMs` at the latest. */
  async completedWithin(waitMs: number): Promise<void> {
    const expired = new Deferred<void>();
    const limitMs = Math.min(waitMs, announcementTimeoutMs + replyTimeoutMs);
    const timer = this.#db.clock.after(limitMs, () => expired.resolve());
    await Promise.race([this.completed, expired.promise]);
    timer.cancel();
  }

  /** Reads the channel as of the subscription's revision, so that a sole replica need not wait for replies. */
  async checkIfAlone(revision: number, signal: AbortSignal): Promise<void> {
    try {
      const { kvs } = await this.#db.kv.get(channelPrefix + this.#channel, { revision }, { signal });
      if (kvs.every(({ value }) => endsWithLastReplica(value))) this.#expect(0);
    } catch {
      // The replies or the timeout complete the discovery.
    }
  }

  /** Records that the adapter received its own announcement, and therefore all earlier ones since it subscribed. */
  announced(): void {
    if (this.#isComplete) return;
    this.#isAnnounced = true;
    this.#timeout.cancel();
    this.#timeout = this.#db.clock.after(replyTimeoutMs, () => this.finish());
    this.#check();
  }

  /** Records a reply to the announcement. Its count includes this replica. */
  replied(serverCount: number): void {
    this.#replyCount++;
    this.#expect(serverCount - 1);
  }

  finish(): void {
    this.#isComplete = true;
    this.#timeout.cancel();
    this.#completed.resolve();
  }

  #expect(count: number): void {
    this.#expectedCount = Math.max(this.#expectedCount ?? 0, count);
    this.#check();
  }

  #check(): void {
    if (this.#isAnnounced && this.#replyCount >= (this.#expectedCount ?? Number.POSITIVE_INFINITY)) this.finish();
  }
}

/** Only the close notice of the last replica has a count of 1, because a reply also counts its recipient. */
function endsWithLastReplica(value: Buffer): boolean {
  const last = decodeMessage(decodeFrames(value).at(-1)!.payload as Buffer);
  return 'serverCount' in last && last.serverCount === 1;
}
