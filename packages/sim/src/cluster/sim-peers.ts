/** The peer transport of one simulated process, on top of the simulated network. */
import { release } from '@quorate/apply';
import type { MemberId } from '@quorate/base';
import type { PeerHashResponse, PeerLeaseResponse, PeerPromoteResponse, Message as RaftMessage } from '@quorate/proto';
import {
  type DiscoveryPeers,
  etcdVersion,
  type HashQuery,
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
import type { SimNetwork } from './sim-network.ts';

export class SimPeers implements PeerTransport {
  readonly #network: SimNetwork;
  readonly #process: SimProcess;
  readonly #home: string;
  readonly discovery: DiscoveryPeers;
  #identity: PeerIdentity | undefined;
  #handler: PeerHandler | undefined;
  #listed: readonly PeerAddress[] = [];
  #isStopped = false;

  /** `home` is the URL of the host. */
  constructor(network: SimNetwork, process: SimProcess, home: string) {
    this.#network = network;
    this.#process = process;
    this.#home = home;
    this.discovery = {
      listen: (party) => network.expect(home, { ...party, process }),
      probe: (url, _own, timeoutMs) => network.probe(home, url, { caller: process, timeoutMs }),
      join: (url, { memberId: to }, request, timeoutMs) =>
        network.join(home, url, { to, request, caller: process, timeoutMs }),
    };
  }

  start(identity: PeerIdentity, handler: PeerHandler): Promise<void> {
    this.#identity = identity;
    this.#handler = handler;
    this.#network.connect(identity.memberId, { process: this.#process, handler, identity, home: this.#home });
    this.#reconnectAll();
    return Promise.resolve();
  }

  /** Members are routed by ID. Addresses are used only for members that have no ID yet. */
  setPeers(peers: readonly PeerAddress[]): void {
    this.#listed = peers;
  }

  #reconnectAll(): void {
    if (this.#isStopped) return;
    for (const peer of this.#listed) this.#network.reconnect(this.#identity!.memberId, peer);
    this.#network.scheduleReconnect(this.#process.guard(() => this.#reconnectAll()));
  }

  send(messages: readonly RaftMessage[]): void {
    if (!this.#process.alive) return;
    for (const message of messages) {
      const unreachable = this.#process.guard(() => this.#handler!.unreachable(message.to));
      this.#network.send(this.#identity!.memberId, message, unreachable);
    }
  }

  takesRequests(peer: MemberId): boolean {
    return this.#network.reaches(this.#identity!.memberId, peer);
  }

  sendSnapshot(message: RaftMessage, chunks: SnapshotChunks): Promise<void> {
    return this.#network.sendSnapshot(this.#identity!.memberId, message, chunks, this.#process);
  }

  forwardLease(to: MemberId, request: LeaseQuery, timeoutMs: number): Promise<PeerLeaseResponse> {
    return this.#network.forwardLease(this.#identity!.memberId, to, request, { caller: this.#process, timeoutMs });
  }

  forwardPromote(to: MemberId, id: MemberId, timeoutMs: number): Promise<PeerPromoteResponse> {
    return this.#network.forwardPromote(this.#identity!.memberId, to, id, { caller: this.#process, timeoutMs });
  }

  fetchHash(to: MemberId, request: HashQuery, timeoutMs: number): Promise<PeerHashResponse> {
    return this.#network.fetchHash(this.#identity!.memberId, to, request, { caller: this.#process, timeoutMs });
  }

  fetchInfo(url: string, timeoutMs: number): Promise<RemoteInfo> {
    return this.#network.fetchInfo(url, { caller: this.#process, timeoutMs });
  }

  fetchState(_url: string, who: { own: PeerIdentity; peer: MemberId }): Promise<SnapshotStream> {
    return this.#network.fetchState(who.own, who.peer, this.#process);
  }

  connectedSinceMs(peer: MemberId): number | undefined {
    return this.#network.reaches(this.#identity!.memberId, peer) ? 0 : undefined;
  }

  /** All simulated members run the current version. */
  versionOf(peer: MemberId): string | undefined {
    return this.#network.reaches(this.#identity!.memberId, peer) ? etcdVersion : undefined;
  }

  programOf(peer: MemberId): string | undefined {
    return this.#network.reaches(this.#identity!.memberId, peer) ? release.version : undefined;
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    this.#network.forget(this.#home, this.#process);
    if (this.#identity !== undefined) this.#network.disconnect(this.#identity.memberId, this.#process);
    return Promise.resolve();
  }
}
