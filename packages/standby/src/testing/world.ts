/**
 * An in-memory store with expiring leases, and real clients that can be partitioned individually.
 */
import { SeededRandom } from '@quorate/base';
import { Client, RpcError } from '@quorate/client';
import { FakeNetwork, type FakeStream, MiniCluster, type VirtualClock } from '@quorate/client/testing';
import { KvError, type KvErrorCode, kvService, LeaseKeepAliveRequest, Status, watchService } from '@quorate/proto';

const endpoints = ['a:1', 'b:1', 'c:1'];
/** Interval between checks for expired leases. */
const pollIntervalMs = 100;
const settleRoundsMax = 6_000;

/** A client with its own connection to the store. */
export interface Line {
  readonly client: Client;
  /** Drops all responses and refuses connections until the link is repaired. */
  cut(): void;
  reconnect(): void;
  /** Applies the next write, then cuts the link before the response. */
  cutAfterWrite(): void;
  /** Drops the next write without a response, as a leader failure does. */
  loseWrite(): void;
  /** Stops all events and reads, so that the client's view goes stale while its leases are renewed. */
  blind(): void;
  /** Rejects all calls except renewals, as a server does after the user is deleted. */
  refuse(code: KvErrorCode | undefined): void;
}

export class World {
  readonly cluster: MiniCluster = new MiniCluster();
  readonly clock: VirtualClock = this.cluster.clock;
  /** Simulates a leaderless cluster. All leases restart when it recovers. */
  isLeaderless = false;
  readonly #renewedMs = new Map<bigint, number>();
  #heldUntilMs = 0;

  constructor() {
    this.cluster.leftOf = (id, ttl) => {
      const nowMs = this.clock.nowMs();
      return Math.floor(((this.#renewedMs.get(id) ?? nowMs) - nowMs) / 1_000 + ttl);
    };
    this.#expireLeases();
  }

  line(): Line {
    const { clock, cluster } = this;
    const network = new FakeNetwork(clock);
    const set = (behavior: 'serves' | 'refused'): void => {
      for (const endpoint of endpoints) network.behavior.set(endpoint, behavior);
    };
    set('serves');
    let rejection: KvErrorCode | undefined;
    let isToCut = false;
    let isToLose = false;
    let isBlind = false;
    const cut = (): void => {
      set('refused');
      for (const stream of [...network.openStreams]) {
        stream.onCancel();
        stream.fail(Status.UNAVAILABLE, 'Connection dropped');
      }
    };
    network.serveUnary = (endpoint, path, request) => {
      if (rejection === undefined) {
        const response = cluster.network.serveUnary(endpoint, path, request);
        if (!isToCut || path !== kvService.methods.txn.path) return response;
        isToCut = false;
        cut();
        throw new RpcError({ status: Status.UNAVAILABLE, details: 'Connection dropped', endpoint, sent: true });
      }
      const { status, message: details } = new KvError(rejection);
      throw new RpcError({ status, details, endpoint, sent: true });
    };
    network.serveStream = (stream) => {
      const { send } = stream;
      stream.send = (response) => {
        if (!isBlind || stream.path !== watchService.methods.watch.path) send(response);
      };
      this.#serveStream(stream);
    };
    network.dropsRequest = (path) => {
      const isLost = isToLose && path === kvService.methods.txn.path;
      if (isLost) isToLose = false;
      return isLost || (isBlind && path === kvService.methods.range.path);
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
      blind: () => {
        isBlind = true;
      },
      reconnect: () => {
        isToCut = false;
        set('serves');
      },
      refuse: (code) => {
        rejection = code;
      },
    };
  }

  /** Advances the clock until `promise` settles. Throws if that takes too long. */
  async during<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const mark = (): void => {
      isSettled = true;
    };
    promise.then(mark, mark);
    for (let i = 0; !isSettled; i += 1) {
      if (i === settleRoundsMax) throw new Error('nothing came of it in time');
      await this.clock.run(pollIntervalMs);
    }
    return promise;
  }

  /** Delays renewals and their responses until `untilMs`. */
  holdRenewals(untilMs: number): void {
    this.#heldUntilMs = untilMs;
  }

  /** Revokes the leases of live holders, as an etcd leader can after a pause. */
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

  #expireLeases(): void {
    const nowMs = this.clock.nowMs();
    for (const [id, ttl] of [...this.cluster.leases]) {
      const renewedMs = this.isLeaderless ? nowMs : (this.#renewedMs.get(id) ?? nowMs);
      this.#renewedMs.set(id, renewedMs);
      if (nowMs >= renewedMs + ttl * 1_000) this.cluster.endLease(id);
    }
    this.clock.after(pollIntervalMs, () => this.#expireLeases());
  }
}
