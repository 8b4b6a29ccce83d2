/**
 * The peer transport of one simulated process. Raft messages go through the simulated network, and
 * requests and snapshot streams follow its delays and partitions.
 */
import { release } from '@quorate/apply';
import type { MemberId } from '@quorate/base';
import {
  BootstrapState,
  type Codec,
  Message,
  PeerEraseResponse,
  PeerHashResponse,
  PeerJoinResponse,
  PeerLeaseRequest,
  PeerLeaseResponse,
  PeerPromoteResponse,
  StartingMember,
} from '@quorate/proto';
import {
  type DiscoveryPeers,
  type DiscoveryResponse,
  type EraseQuery,
  etcdVersion,
  type HashQuery,
  type JoinRequest,
  type LeaseQuery,
  type PeerAddress,
  type PeerHandler,
  type PeerIdentity,
  type PeerTransport,
  type RemoteInfo,
  type SnapshotChunks,
  type SnapshotStream,
} from '@quorate/server';
import type { SimProcess } from './process.ts';
import { type Endpoint, type Newcomer, originOf, type SimNetwork, speakerOf } from './sim-network.ts';

/** Resolves the receiver when a request arrives, and whether the response can get back. */
interface RequestPath<Target> {
  readonly there: () => Target | undefined;
  readonly back: () => boolean;
}

/** Maximum delay between a member's attempts to connect to a peer, in milliseconds. */
const reconnectMs = 1_000;
/** Delay of a duplicated snapshot stream, which is usually enough to install the first one. */
const duplicateDelayMs = 200;

export class SimPeers implements PeerTransport {
  readonly #network: SimNetwork;
  readonly #process: SimProcess;
  readonly #home: string;
  readonly #wallMs: () => number;
  readonly discovery: DiscoveryPeers;
  #identity: PeerIdentity | undefined;
  #handler: PeerHandler | undefined;
  #listed: readonly PeerAddress[] = [];
  /** The hosts at which each member has been listed or found. */
  readonly #addresses = new Map<MemberId, Set<string>>();
  #isStopped = false;

  /** `home` is the URL of the host. */
  constructor(network: SimNetwork, process: SimProcess, home: string, wallMs: () => number) {
    this.#wallMs = wallMs;
    this.#network = network;
    this.#process = process;
    this.#home = home;
    this.discovery = {
      listen: (party) => network.expect(home, { ...party, process }),
      announce: (member) => network.expect(home, { member, process }),
      probe: (url, own, timeoutMs) => this.#probe(originOf(url), own, timeoutMs),
      join: (url, { memberId }, request, timeoutMs) => this.#join(url, memberId, request, timeoutMs),
    };
  }

  start(identity: PeerIdentity, handler: PeerHandler): Promise<void> {
    this.#identity = identity;
    this.#handler = handler;
    const knows = (id: MemberId, url: string): boolean => this.#addresses.get(id)?.has(url) === true;
    this.#network.connect(identity.memberId, {
      process: this.#process,
      handler,
      identity,
      home: this.#home,
      wallMs: this.#wallMs,
      knows,
    });
    this.#reconnectAll();
    return Promise.resolve();
  }

  setPeers(peers: readonly PeerAddress[]): void {
    this.#listed = peers;
    for (const { id, urls } of peers) for (const url of urls) this.found(id, url);
  }

  found(id: MemberId, url: string): void {
    this.#addresses.set(id, (this.#addresses.get(id) ?? new Set<string>()).add(originOf(url)));
  }

  announcedUrls(): string[] {
    const callers = this.#network.liveEndpoints().filter(({ knows }) => knows(this.#id, this.#home));
    return callers.filter(({ identity }) => this.takesRequests(identity.memberId)).map(({ home }) => home);
  }

  send(messages: readonly Message[]): void {
    if (!this.#process.alive) return;
    for (const message of messages) {
      const unreachable = this.#process.guard(() => this.#handler!.unreachable(message.to));
      this.#network.send(this.#id, message, unreachable);
    }
  }

  takesRequests(peer: MemberId): boolean {
    return this.#network.reaches(this.#id, peer);
  }

  /** Transfers a snapshot chunk by chunk. Rejects if the link fails. */
  async sendSnapshot(message: Message, chunks: SnapshotChunks): Promise<void> {
    if (!this.#network.duplicatesSnapshots) return this.#streamSnapshot(message, chunks);
    const sent: Buffer[] = [];
    await this.#streamSnapshot(message, recorded(chunks, sent));
    this.#process.after(duplicateDelayMs, () => {
      // A planned break is meant for a stream whose sender must retry.
      if (this.#network.snapshotsToBreak === 0) this.#streamSnapshot(message, recorded(sent, [])).catch(() => {});
    });
  }

  async #streamSnapshot(message: Message, chunks: SnapshotChunks): Promise<void> {
    const [network, sender, from] = [this.#network, this.#process, this.#id];
    const { target, breaks } = network.openSnapshotStream(from, message);
    const receiver = target.process;
    const copy = copyOf(Message, message);
    const delayed = relay(chunks, this.#closedBy(sender, receiver), async (isEnd) => {
      // Chunks are pipelined, so a slow link delays the stream only once.
      await receiver.later(isEnd ? network.linkDelayMs(from, message.to) : network.delayMs(), () => {});
      if (isEnd) return;
      if (breaks || !network.reaches(from, message.to) || !sender.alive) throw new Error('the link failed');
    });
    await Promise.race([this.#closedBy(receiver, sender), target.handler.receiveSnapshot(copy, delayed)]);
    await sender.later(network.delayMs(), () => {});
  }

  forwardLease(to: MemberId, request: LeaseQuery, timeoutMs: number): Promise<PeerLeaseResponse> {
    const copy = copyOf(PeerLeaseRequest, PeerLeaseRequest.create(request));
    return this.#forward(to, timeoutMs, PeerLeaseResponse, (handler) => handler.lease(copy));
  }

  forwardPromote(to: MemberId, id: MemberId, timeoutMs: number): Promise<PeerPromoteResponse> {
    return this.#forward(to, timeoutMs, PeerPromoteResponse, (handler) => handler.promote(id));
  }

  fetchWallMs(to: MemberId, timeoutMs: number): Promise<number> {
    return this.#request(this.#pathTo(to), timeoutMs, async ({ wallMs }) => wallMs());
  }

  fetchHash(to: MemberId, request: HashQuery, timeoutMs: number): Promise<PeerHashResponse> {
    return this.#forward(to, timeoutMs, PeerHashResponse, (handler) => handler.hash(request));
  }

  erase(to: MemberId, request: EraseQuery, timeoutMs: number): Promise<PeerEraseResponse> {
    return this.#forward(to, timeoutMs, PeerEraseResponse, (handler) => handler.erase(request));
  }

  /** The caller has no identity yet, so it cannot be partitioned. */
  fetchInfo(url: string, timeoutMs: number): Promise<RemoteInfo> {
    const there = (): Endpoint | undefined =>
      this.#network.liveEndpoints().find(({ handler }) => handler.peerUrls().includes(url));
    return this.#request({ there, back: () => true }, timeoutMs, async (target) => infoOf(target));
  }

  /** The caller is not running yet, so it cannot be partitioned. */
  async fetchState(_url: string, { own, peer }: { own: PeerIdentity; peer: MemberId }): Promise<SnapshotStream> {
    const [network, caller] = [this.#network, this.#process];
    await caller.later(network.delayMs(), () => {});
    const target = network.liveEndpoints().find(({ identity }) => identity.memberId === peer);
    if (target === undefined || target.handler.rejectionOf(speakerOf(own)) !== undefined) {
      throw new Error('peer is not reachable');
    }
    if (!target.handler.isMember(own.memberId)) throw new Error('not a member of the cluster');
    const closed = this.#closedBy(target.process, caller);
    const { message, chunks } = await Promise.race([target.handler.state(), closed]);
    network.trace.add(`${network.nameOf(peer)} sends a snapshot to rebuild ${network.nameOf(own.memberId)}`);
    const delayed = relay(chunks, closed, () => caller.later(network.delayMs(), () => {}));
    return { message: copyOf(Message, message), chunks: delayed };
  }

  connectedSinceMs(peer: MemberId): number | undefined {
    return this.takesRequests(peer) ? 0 : undefined;
  }

  /** All simulated members run the current version. */
  versionOf(peer: MemberId): string | undefined {
    return this.takesRequests(peer) ? etcdVersion : undefined;
  }

  programOf(peer: MemberId): string | undefined {
    return this.takesRequests(peer) ? release.version : undefined;
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    this.#network.forget(this.#home, this.#process);
    if (this.#identity !== undefined) this.#network.disconnect(this.#id, this.#process);
    return Promise.resolve();
  }

  get #id(): MemberId {
    return this.#identity!.memberId;
  }

  #reconnectAll(): void {
    if (this.#isStopped) return;
    for (const peer of this.#listed) this.#network.reconnect(this.#id, peer);
    this.#process.after(reconnectMs, () => this.#reconnectAll());
  }

  #probe(url: string, own: readonly string[], timeoutMs: number): Promise<DiscoveryResponse> {
    const back = (): boolean => !this.#network.isPartitioned(this.#home, url);
    const there = (): Endpoint | Newcomer | undefined =>
      back() ? (this.#memberAt(url) ?? this.#network.newcomerAt(url)) : undefined;
    return this.#request({ there, back }, timeoutMs, async (target): Promise<DiscoveryResponse> => {
      if ('handler' in target) return { at: 'running', info: infoOf(target) };
      if ('member' in target) return { at: 'starting', member: copyOf(StartingMember, target.member) };
      target.calledFrom(own);
      return { at: 'forming', state: copyOf(BootstrapState, target.state()) };
    });
  }

  /** Asks the member `to`, at `url`, for a member ID in its cluster. */
  #join(url: string, to: MemberId, request: JoinRequest, timeoutMs: number): Promise<PeerJoinResponse> {
    const back = (): boolean => !this.#network.isPartitioned(this.#home, url);
    const there = (): Endpoint | undefined => {
      const member = this.#memberAt(url);
      return back() && member?.identity.memberId === to ? member : undefined;
    };
    return this.#request({ there, back }, timeoutMs, async ({ handler }) =>
      copyOf(PeerJoinResponse, await handler.join(request)),
    );
  }

  /** Returns the most recently started member on the host `url`. */
  #memberAt(url: string): Endpoint | undefined {
    return this.#network.liveEndpoints().findLast(({ home }) => home === url);
  }

  /** Runs `handle` on the member `to`, and resolves with a copy of its response. */
  #forward<T>(to: MemberId, timeoutMs: number, codec: Codec<T>, handle: (peer: PeerHandler) => Promise<T>): Promise<T> {
    return this.#request(this.#pathTo(to), timeoutMs, async ({ handler }) => copyOf(codec, await handle(handler)));
  }

  #pathTo(to: MemberId): RequestPath<Endpoint> {
    const [network, from] = [this.#network, this.#id];
    return { there: () => network.reached(from, to), back: () => network.reaches(to, from) };
  }

  /** Runs a request and response exchange. Rejects if the link fails or the request times out. */
  #request<T, Target extends { readonly process: SimProcess }>(
    { there, back }: RequestPath<Target>,
    timeoutMs: number,
    run: (target: Target) => Promise<T>,
  ): Promise<T> {
    const network = this.#network;
    const { scheduler } = network;
    const { guard } = this.#process;
    return new Promise((resolve, reject) => {
      const respond = (settle: () => void): void => {
        scheduler.after(network.delayMs(), () => {
          if (back()) guard(settle)();
        });
      };
      this.#process.after(timeoutMs, () => reject(new Error('request timed out')));
      scheduler.after(network.delayMs(), () => {
        const target = there();
        target?.process.guard(() => {
          run(target).then(
            (value) => respond(() => resolve(value)),
            (error: unknown) => respond(() => reject(error)),
          );
        })();
      });
    });
  }

  /** Rejects in `observer` a network delay after `peer` has died, like a closed connection. */
  #closedBy(peer: SimProcess, observer: SimProcess): Promise<never> {
    const closed = new Promise<never>((_resolve, reject) => {
      peer.onDeath(() => void observer.later(this.#network.delayMs(), () => reject(new Error('the peer is gone'))));
    });
    closed.catch(() => {});
    return closed;
  }
}

/** Encodes and decodes a message, so that members never share objects. */
function copyOf<T>(codec: Codec<T>, message: T): T {
  return codec.decode(codec.encode(message));
}

function infoOf({ handler, identity }: Endpoint): RemoteInfo {
  return { ...identity, ...handler.info() };
}

async function* recorded(chunks: SnapshotChunks | Buffer[], copies: Buffer[]): AsyncGenerator<Buffer> {
  for await (const chunk of chunks) {
    copies.push(Buffer.from(chunk));
    yield chunk;
  }
}

/** Copies a stream until it is `closed`. `travel` delays each chunk, and the end. */
async function* relay(
  chunks: SnapshotChunks,
  closed: Promise<never>,
  travel: (isEnd: boolean) => Promise<void>,
): AsyncGenerator<Buffer> {
  const all = chunks[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await Promise.race([all.next(), closed]);
      await travel(next.done === true);
      if (next.done === true) return;
      yield Buffer.from(next.value);
    }
  } catch (error) {
    // A network carries no error objects, so the receiver must not mistake the sender's for its own.
    throw new Error(`snapshot stream broke: ${String(error)}`);
  } finally {
    all.return?.(undefined).catch(() => {});
  }
}
