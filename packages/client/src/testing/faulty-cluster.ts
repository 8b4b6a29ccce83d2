/** Members and connections with network faults, below the production channel and on a manual clock. */
import { SeededRandom, type Timer } from '@quorate/base';
import {
  AuthenticateResponse,
  emptyBytes,
  HealthCheckResponse,
  kvErrors,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  OpenSessionResponse,
  openSessionMethod,
  RangeRequest,
  Status,
  WatchRequest,
  WatchResponse,
} from '@quorate/proto';
import type { CallEnd, CallListener, RpcCall, RpcStatus } from '@quorate/rpc/client';
import type { UserOptions } from '../calls/login.ts';
import { Client } from '../client.ts';
import { type ChannelConnection, type ConnectionEvents, Http2Channel } from '../transport/http2-channel.ts';
import { VirtualClock } from './virtual-clock.ts';

/**
 * A `oneWay` member hears its leader but cannot reach it. A `silent` one accepts connections, but
 * holds all calls. A `vanished` one sends no packets. A `notServing` one says so in its health check.
 */
export type MemberFault = 'leaderless' | 'oneWay' | 'silent' | 'vanished' | 'notServing';

type CallOptions = Parameters<ChannelConnection['open']>[2];

interface ReceivedRequest {
  readonly endpoint: string;
  readonly method: string;
  readonly bytes: Buffer;
  readonly token: string | undefined;
}

interface Dial {
  readonly client: Client;
  readonly endpoint: string;
  readonly seeksMember: boolean;
}

const notServing = HealthCheckResponse.encode({ status: 2 });
const pollMs = 10;
const connectTimeoutMs = 20_000;
const keepalive = { intervalMs: 10_000, timeoutMs: 6_000 };

export class FaultyCluster {
  readonly clock: VirtualClock = new VirtualClock();
  readonly client: Client;
  readonly faults: Map<string, MemberFault> = new Map();
  /** Endpoints that are balancers or names, each with a function that picks the member of a new connection. */
  readonly balancers: Map<string, (seeksMember: boolean) => string> = new Map();
  readonly connections: FaultyConnection[] = [];
  /** The requests that reached a member, in order. */
  readonly requests: ReceivedRequest[] = [];
  hasSessions = true;
  /** False emulates a transport such as grpc-js, which cannot tell a slow connection from a silent one. */
  countsBytes = true;
  /** The only token that members accept, and that a login returns. Undefined disables authentication. */
  validToken: string | undefined;
  /** Additional duration of each handshake. */
  handshakeMs = 0;
  /** Time that an endpoint spends on each handshake. It performs one at a time, even if the client has left. */
  handshakeWorkMs = 0;
  roundTripMs = 1;
  /** True parks every Lock RPC. */
  isLockBusy = false;
  /** True emulates a proxy that picks a member for each request. */
  balancesRequests = false;
  /** True emulates etcd 3.4, which serves a linearizable `MemberList` without its leader. */
  listsMembersLocally = false;
  readonly #endpoints: readonly string[];
  /** The time until which each endpoint is busy with handshakes, or paused. */
  readonly #busyUntilMs = new Map<string, number>();
  #clients = 0;

  constructor(endpoints: readonly string[], user?: UserOptions) {
    this.#endpoints = endpoints;
    this.client = this.addClient(user);
  }

  addClient(user?: UserOptions): Client {
    const { clock } = this;
    const client: Client = new Client({
      ...user,
      endpoints: this.#endpoints,
      clock,
      random: new SeededRandom(++this.#clients),
      transport: (endpoint, seeksMember = false) => {
        const connect = (events: ConnectionEvents) =>
          new FaultyConnection(this, { client, endpoint: endpoint.text, seeksMember }, events);
        return new Http2Channel(endpoint, {
          clock,
          keepalive,
          connect,
          keepsOverdue: true,
          explain: (reason) => reason,
        });
      },
    });
    return client;
  }

  /** Delays all calls and handshakes for `durationMs`. */
  pause(durationMs: number): void {
    for (const connection of this.connections) connection.stall(durationMs);
    for (const endpoint of this.#endpoints) this.occupy(endpoint, durationMs);
  }

  /** Queues work at an endpoint, and returns the time until it is done. */
  occupy(endpoint: string, workMs: number): number {
    const nowMs = this.clock.nowMs();
    const doneMs = Math.max(this.#busyUntilMs.get(endpoint) ?? 0, nowMs) + workMs;
    this.#busyUntilMs.set(endpoint, doneMs);
    return doneMs - nowMs;
  }

  /** Connects to all endpoints, and leaves the round robin at the first. */
  async connect(): Promise<this> {
    await this.clock.settle(Promise.all(this.client.endpoints.map((one) => this.client.maintenance.status(one))));
    return this;
  }

  /** Returns the endpoints that received a request for `method`, in order. */
  endpointsOf(method: string): string[] {
    return this.requests.filter((request) => request.method === method).map(({ endpoint }) => endpoint);
  }
}

export class FaultyConnection implements ChannelConnection {
  readonly events: ConnectionEvents;
  readonly dial: Dial;
  /** True if the handshake completed before the client left. */
  wasEstablished = false;
  isFinished = false;
  readonly #cluster: FaultyCluster;
  readonly #pickMember: () => string;
  readonly #endpoint: string;
  readonly #calls = new Set<(status: RpcStatus, end: CallEnd) => void>();
  readonly #connectTimer: Timer;
  #messagesRead = 0;
  #isTrickling = false;
  /** The deliveries that a stall has delayed. */
  #backlog: (() => void)[] | undefined;

  constructor(cluster: FaultyCluster, dial: Dial, events: ConnectionEvents) {
    const { endpoint, seeksMember } = dial;
    this.dial = dial;
    this.#cluster = cluster;
    this.#pickMember = () => cluster.balancers.get(endpoint)?.(seeksMember) ?? endpoint;
    this.#endpoint = this.#pickMember();
    this.events = events;
    cluster.connections.push(this);
    // A balancer accepts the socket even if its member has vanished.
    const isAccepted = cluster.faults.get(endpoint) !== 'vanished';
    this.#connectTimer = cluster.clock.after(connectTimeoutMs, () => {
      if (!isAccepted || !events.onOverdue()) this.close();
    });
    const establish = (): void => {
      if (this.isFinished) return;
      this.#connectTimer.cancel();
      this.wasEstablished = true;
      events.onReady();
    };
    const handshakeMs = cluster.occupy(endpoint, cluster.handshakeWorkMs) + cluster.handshakeMs;
    if (handshakeMs === 0) this.#deliver(establish);
    else cluster.clock.after(handshakeMs, () => this.#deliver(establish));
  }

  get bytesRead(): number | undefined {
    if (!this.#cluster.countsBytes) return undefined;
    return this.#messagesRead + (this.#isTrickling ? this.#cluster.clock.nowMs() : 0);
  }

  /** Like {@link stall}, but bytes keep arriving, as during a large response on a slow link. */
  trickle(durationMs: number): void {
    this.#isTrickling = true;
    this.stall(durationMs);
  }

  /** Delivers nothing for `durationMs`, or until the keepalive closes the connection. */
  stall(durationMs?: number): void {
    const backlog: (() => void)[] = [];
    this.#backlog = backlog;
    this.#cluster.clock.after(durationMs ?? keepalive.intervalMs + keepalive.timeoutMs, () => {
      if (durationMs === undefined) return this.close();
      this.#backlog = undefined;
      this.#isTrickling = false;
      for (const arrive of backlog) arrive();
    });
  }

  open(path: string, listener: CallListener, { timeoutMs, metadata }: CallOptions = {}): RpcCall {
    const { clock, requests, faults, hasSessions } = this.#cluster;
    const member = this.#cluster.balancesRequests ? this.#pickMember() : this.#endpoint;
    const method = path.slice(path.lastIndexOf('/') + 1);
    const token = metadata?.['token'];
    const end = (status: RpcStatus, how: CallEnd = 'completed'): void => {
      deadline?.cancel();
      if (this.#calls.delete(end)) listener.onEnd(status, how);
    };
    const expire = (): void => end({ code: Status.DEADLINE_EXCEEDED, message: '' }, 'aborted');
    const deadline = timeoutMs === undefined ? undefined : clock.after(timeoutMs, expire);
    const serve = (bytes: Buffer): void => {
      const { validToken } = this.#cluster;
      const fault = method === 'MemberList' && this.#cluster.listsMembersLocally ? undefined : faults.get(member);
      if (!this.#calls.has(end) || (method === 'Lock' && this.#cluster.isLockBusy)) return;
      if (path === openSessionMethod.path && !hasSessions) end({ code: Status.UNIMPLEMENTED, message: 'unknown' });
      else if (fault === 'leaderless' && metadata?.['hasleader'] === 'true')
        end({ code: Status.UNAVAILABLE, message: kvErrors.noLeader.message });
      else if (fault === 'silent' || (fault !== undefined && needsLeader(method, bytes)))
        clock.after(pollMs, () => serve(bytes));
      // Like a real member, it catches up with its leader before it rejects the caller.
      else if (
        validToken !== undefined &&
        token !== validToken &&
        method !== 'Authenticate' &&
        needsLeader(method, bytes)
      ) {
        const { status, message } = token === undefined ? kvErrors.userEmpty : kvErrors.invalidAuthToken;
        end({ code: status, message });
      } else {
        this.#messagesRead++;
        listener.onMessage(
          fault === 'notServing' && method === 'Check' ? notServing : responseTo(method, bytes, validToken),
        );
        if (!['Watch', 'LeaseKeepAlive', 'Observe'].includes(method)) end({ code: Status.OK, message: '' });
      }
    };
    const send = (bytes: Buffer): boolean => {
      this.#deliver(() => {
        if (method === 'Watch' && WatchRequest.decode(bytes).createRequest === undefined) return;
        requests.push({ endpoint: member, method, bytes, token });
        serve(bytes);
      });
      return true;
    };
    this.#calls.add(end);
    const cancel = (): void => end({ code: Status.CANCELLED, message: 'canceled' }, 'aborted');
    return { send, cancel, queuedBytes: 0, end: () => {}, pause: () => {}, resume: () => {} };
  }

  openWithRequest(path: string, request: Buffer, listener: CallListener, options?: CallOptions): RpcCall {
    const call = this.open(path, listener, options);
    call.send(request);
    return call;
  }

  /** Has the member end all open calls. */
  endCalls(status: RpcStatus): void {
    for (const end of [...this.#calls]) end(status, 'completed');
  }

  finish(): void {
    this.#connectTimer.cancel();
    this.isFinished = true;
  }

  close(): void {
    this.finish();
    this.events.onClosed('lost', undefined);
    for (const end of [...this.#calls]) end({ code: Status.UNAVAILABLE, message: 'lost' }, 'lost');
  }

  #deliver(arrive: () => void): void {
    if (this.#backlog !== undefined) this.#backlog.push(arrive);
    else if (this.#cluster.faults.get(this.#endpoint) !== 'vanished')
      this.#cluster.clock.after(this.#cluster.roundTripMs, arrive);
  }
}

function needsLeader(method: string, request: Buffer): boolean {
  if (method === 'Range') return !RangeRequest.decode(request).serializable;
  return !['Check', 'Status', 'Watch'].includes(method);
}

function responseTo(method: string, request: Buffer, token = ''): Buffer {
  if (method === 'Authenticate') return AuthenticateResponse.encode(AuthenticateResponse.create({ token }));
  if (method === openSessionMethod.name)
    return OpenSessionResponse.encode(OpenSessionResponse.create({ session: 1, ttlMs: 300_000 }));
  if (method === 'Watch') return WatchResponse.encode(WatchResponse.create({ created: true }));
  if (method !== 'LeaseKeepAlive') return emptyBytes;
  const { id } = LeaseKeepAliveRequest.decode(request);
  return LeaseKeepAliveResponse.encode(LeaseKeepAliveResponse.create({ id, ttl: 10 }));
}
