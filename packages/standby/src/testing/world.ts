/**
 * A store in memory whose leases end, and clients that can be cut off from it one by one, for tests
 * of members as they are.
 */
import { SeededRandom } from '@quorate/base';
import { Client, RpcError } from '@quorate/client';
import { FakeNetwork, type FakeStream, MiniCluster, type VirtualClock } from '@quorate/client/testing';
import { KvError, type KvErrorCode, kvService, LeaseKeepAliveRequest, Status, watchService } from '@quorate/proto';

const endpoints = ['a:1', 'b:1', 'c:1'];
/** How often the store looks for leases that have ended. */
const lookMs = 100;
/** Ten minutes. */
const settleRoundsMax = 6_000;

/** A client with its own way to the store. */
export interface Line {
  readonly client: Client;
  /** Answers nothing and takes no connections, until it is mended. */
  cut(): void;
  mend(): void;
  /** The next write takes effect, and the way to the store is cut before it is answered. */
  cutAfterWrite(): void;
  /** The next write is never answered and takes no effect, as when the store's leader dies. */
  loseWrite(): void;
  /** Refuses all calls but renewals, as a store does after the user was deleted. */
  refuse(code: KvErrorCode | undefined): void;
}

export class World {
  readonly cluster: MiniCluster = new MiniCluster();
  readonly clock: VirtualClock = this.cluster.clock;
  /** As with a store that has no leader: all leases restart when it has one again. */
  isLeaderless = false;
  readonly #renewedMs = new Map<bigint, number>();
  #heldUntilMs = 0;

  constructor() {
    this.cluster.leftOf = (id, ttl) => {
      const nowMs = this.clock.nowMs();
      return Math.floor(((this.#renewedMs.get(id) ?? nowMs) - nowMs) / 1_000 + ttl);
    };
    this.#look();
  }

  line(): Line {
    const { clock, cluster } = this;
    const network = new FakeNetwork(clock);
    const set = (behaviour: 'serves' | 'refused'): void => {
      for (const endpoint of endpoints) network.behaviour.set(endpoint, behaviour);
    };
    set('serves');
    let refusal: KvErrorCode | undefined;
    let isToCut = false;
    let isToLose = false;
    const cut = (): void => {
      set('refused');
      for (const stream of [...network.openStreams]) {
        stream.onCancel();
        stream.fail(Status.UNAVAILABLE, 'Connection dropped');
      }
    };
    network.serveUnary = (endpoint, path, request) => {
      if (refusal === undefined) {
        const answer = cluster.network.serveUnary(endpoint, path, request);
        if (!isToCut || path !== kvService.methods.txn.path) return answer;
        isToCut = false;
        cut();
        throw new RpcError({ status: Status.UNAVAILABLE, details: 'Connection dropped', endpoint, sent: true });
      }
      const { status, message: details } = new KvError(refusal);
      throw new RpcError({ status, details, endpoint, sent: true });
    };
    network.serveStream = (stream) => this.#serveStream(stream);
    network.isUnanswered = (path) => {
      const isLost = isToLose && path === kvService.methods.txn.path;
      if (isLost) isToLose = false;
      return isLost;
    };
    return {
      client: new Client({ endpoints, clock, random: new SeededRandom(1), transport: network.open }),
      cut,
      cutAfterWrite: () => {
        isToCut = true;
      },
      loseWrite: () => {
        isToLose = true;
      },
      mend: () => {
        isToCut = false;
        set('serves');
      },
      refuse: (code) => {
        refusal = code;
      },
    };
  }

  /** Lets time pass until `promise` settles. Throws when that takes too long. */
  async during<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const mark = (): void => {
      isSettled = true;
    };
    promise.then(mark, mark);
    for (let i = 0; !isSettled; i += 1) {
      if (i === settleRoundsMax) throw new Error('nothing came of it in time');
      await this.clock.run(lookMs);
    }
    return promise;
  }

  /** Renewals take effect, and are answered, only at `untilMs`. */
  holdRenewals(untilMs: number): void {
    this.#heldUntilMs = untilMs;
  }

  /** As an etcd does that led, stood still and goes on: their holders are there. */
  endAllLeases(): void {
    for (const id of [...this.cluster.leases.keys()]) this.cluster.endLease(id);
  }

  #serveStream(stream: FakeStream): void {
    this.cluster.network.serveStream(stream);
    if (stream.path === watchService.methods.watch.path) return;
    const { onRequest } = stream;
    const renew = (bytes: Buffer): void => {
      this.#renewedMs.set(LeaseKeepAliveRequest.decode(bytes).id, this.clock.nowMs());
      onRequest(bytes);
    };
    stream.onRequest = (bytes) => {
      const heldMs = this.#heldUntilMs - this.clock.nowMs();
      if (heldMs > 0) this.clock.after(heldMs, () => renew(bytes));
      else renew(bytes);
    };
  }

  #look(): void {
    const nowMs = this.clock.nowMs();
    for (const [id, ttl] of [...this.cluster.leases]) {
      const renewedMs = this.isLeaderless ? nowMs : (this.#renewedMs.get(id) ?? nowMs);
      this.#renewedMs.set(id, renewedMs);
      if (nowMs >= renewedMs + ttl * 1_000) this.cluster.endLease(id);
    }
    this.clock.after(lookMs, () => this.#look());
  }
}
