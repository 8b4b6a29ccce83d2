/**
 * Sends an adapter's writes in the order of their calls, although one with a TTL first waits for its
 * lease. The handle's write order then applies them in that order.
 *
 * A write waits only until the earlier ones have been sent or have failed. Waiting for their commits
 * would serialize a busy key. Leases are requested immediately, so the waits for them do not add up.
 */
import type { ValueSpace } from '@quorate/client';
import { withTtlLeases } from '@quorate/client/internal';

/** A write's position in the order. */
interface Turn {
  /** Resolves when all earlier writes have been sent. */
  readonly start: Promise<void> | undefined;
  /** Lets the next write proceed. */
  readonly end: () => void;
}

export class OrderedWrites {
  readonly #db: ValueSpace;
  /** Resolves when the latest write has been sent, and is undefined from then on. */
  #lastSent: Promise<void> | undefined;

  constructor(db: ValueSpace) {
    this.#db = db;
  }

  /** Calls `write` in its turn. Only the requests that it starts before its first `await` are ordered. */
  send<Result>(write: () => Promise<Result>): Promise<Result> {
    return this.#lastSent === undefined ? write() : sendInTurn(this.#takeTurn(), write);
  }

  /** Like {@link send}, but passes `write` a lease for `key` that lasts `ttl` seconds. */
  async sendWithTtl(key: string, ttl: number, write: (lease: bigint) => Promise<unknown>): Promise<void> {
    const turn = this.#takeTurn();
    try {
      await withTtlLeases(this.#db, { ttls: [ttl], keys: [key] }, {}, async (leases) => {
        await sendInTurn(turn, () => write(leases.get(ttl)!));
        return true;
      });
    } catch (error) {
      // After a failed grant, later writes must still wait for the earlier ones.
      void Promise.resolve(turn.start).then(turn.end);
      throw error;
    }
  }

  #takeTurn(): Turn {
    const start = this.#lastSent;
    let resolve: () => void;
    const sent = new Promise<void>((settle) => {
      resolve = settle;
    });
    this.#lastSent = sent;
    const end = (): void => {
      if (this.#lastSent === sent) this.#lastSent = undefined;
      resolve();
    };
    return { start, end };
  }
}

async function sendInTurn<Result>({ start, end }: Turn, write: () => Promise<Result>): Promise<Result> {
  await start;
  try {
    // Not awaited, because the turn ends once the request is sent.
    return write();
  } finally {
    end();
  }
}
