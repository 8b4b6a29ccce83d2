/**
 * A client's connection to a simulated member. It replaces HTTP/2 and TCP below the real channel:
 * calls have metadata, deadlines and flow control, and a connection can be refused, stall, miss its
 * keepalive or be reset with requests and responses in flight.
 */
import { type Clock, type Random, silentLogger, type Timer } from '@quorate/base';
import { type ChannelConnection, type ConnectionEvents, type Endpoint, Http2Channel } from '@quorate/client/internal';
import { identifiedMethods, KvError, Status } from '@quorate/proto';
import { type CallGroup, type CallListener, type RpcCall, type RpcStatus, toStatus } from '@quorate/rpc';
import type { SimProcess } from '../cluster/process.ts';
import { logUniform } from '../cluster/random.ts';
import type { EventSource, FaultyConnection } from '../process-events.ts';
import type { Scheduler } from '../scheduler.ts';
import type { ClientPort } from './client-port.ts';
import { type MessageFaults, strikes } from './message-faults.ts';
import { NetworkCall, type ResponsePath } from './network-call.ts';
import { Pipe, type Route } from './pipe.ts';

/** Both ends of a connection and the network between them. */
export interface Link {
  readonly scheduler: Scheduler;
  readonly random: Random;
  /** The name, process and clock of the application. */
  readonly peer: string;
  readonly process: SimProcess;
  readonly clock: Clock;
  readonly up: Route;
  readonly down: Route;
  /** The application's open connections. */
  readonly connections: Set<SimConnection>;
  /** Returns the member's port, `starting` if it does not serve yet, or undefined if it is down. */
  port(): ClientPort | 'starting' | undefined;
  /** Whether both ends are on one host, whose kernel reports the death of a process at once. */
  readonly isLocal?: boolean;
  /** Decides whether the connection is reset around the message that is being sent. */
  isFlaky(): boolean;
  faults(): MessageFaults;
  onReset(): void;
  /** Called with each decoded request when it reaches the member. */
  onRequest(path: string, request: unknown): void;
}

type CallOptions = Parameters<ChannelConnection['open']>[2];
type FailCall = (status: RpcStatus, end: Parameters<CallListener['onEnd']>[1]) => void;

interface Established {
  readonly port: ClientPort;
  readonly up: Pipe;
  readonly down: Pipe;
}

const connectTimeoutMs = 20_000;
const redialMs = 100;
/** Time after which a member's keepalive detects a client that is gone. */
const memberKeepaliveMs = 20_000;
const writePaths: ReadonlySet<string> = new Set(
  [...identifiedMethods].flatMap(([path, method]) => [path, method.path]),
);
const dropped: RpcStatus = { code: Status.UNAVAILABLE, message: 'Connection dropped' };

/** Returns the production channel, with simulated connections. `dial` returns the link of each one. */
export function simChannel(
  endpoint: Endpoint,
  clock: Clock,
  dial: () => Link,
  keepalive: ConnectionEvents['keepalive'],
): Http2Channel {
  const connect = (events: ConnectionEvents): SimConnection => new SimConnection(dial(), events);
  return new Http2Channel(endpoint, { clock, keepalive, connect, explain: (reason) => reason });
}

export class SimConnection implements ChannelConnection, FaultyConnection {
  readonly #link: Link;
  readonly #events: ConnectionEvents;
  readonly #windowBytes: number;
  /** The calls that are open at the client. */
  readonly #calls = new Set<FailCall>();
  /** The calls that are open at the member. Undefined unless its end of the connection is open. */
  #served: CallGroup | undefined;
  #established: Established | undefined;
  #timer: Timer;
  #lastReadMs = 0;
  #arrivals = 0;
  #isFinishing = false;
  #isClosed = false;

  constructor(link: Link, events: ConnectionEvents) {
    this.#link = link;
    this.#events = events;
    // A small window makes backpressure common.
    this.#windowBytes = link.random.below(4) === 0 ? 512 : 1024 * 1024;
    this.#timer = link.clock.after(connectTimeoutMs, () => this.close('connection timed out'));
    link.connections.add(this);
    link.process.onDeath(() => this.close('the process died'));
    link.scheduler.after(link.up.delayMs(), () => this.#dial());
  }

  get server(): SimProcess | undefined {
    return this.#isClosed ? undefined : this.#established?.port.process;
  }

  /** Counts frames, which serves the client as well as bytes. */
  get bytesRead(): number {
    return this.#arrivals;
  }

  open(path: string, listener: CallListener, { timeoutMs, metadata = {} }: CallOptions = {}): RpcCall {
    const { port, up, down } = this.#established!;
    const method = port.methodOf(path);
    /** Deliveries that wait while the reader has paused the call. */
    const unread: (() => void)[] = [];
    let isPaused = false;
    let isDelayed = false;
    const read = (): void => {
      while (!isPaused && !isDelayed && unread.length > 0 && this.#calls.has(finish)) unread.shift()!();
    };
    const timesOut = method.kind === 'unary' && strikes(this.#link.random, this.#link.faults().timeoutPerMille);
    /** Undefined until the headers reach the member. */
    let served: NetworkCall | undefined;
    const respond = (arrived: () => void, deliver: () => void): void =>
      this.#send(down, () => {
        this.#lastReadMs = this.#link.clock.nowMs();
        this.#arrivals++;
        arrived();
        unread.push(deliver);
        // Only this call waits, so the responses of others overtake it.
        const delayMs = isDelayed ? 0 : this.#drawDelayMs();
        if (delayMs === 0) return read();
        isDelayed = true;
        this.#link.clock.after(delayMs, () => {
          isDelayed = false;
          read();
        });
      });
    const finish: FailCall = (status, end) => {
      if (!this.#calls.delete(finish)) return;
      deadline?.cancel();
      if (end === 'aborted') up.send(() => served?.close());
      if (status.code !== Status.OK) this.#publish('response', path, `fails with status ${status.code}`);
      listener.onEnd(status, end);
      if (this.#isFinishing) this.finish();
    };
    const responses: ResponsePath = {
      exit: port.exit,
      windowBytes: this.#windowBytes,
      splitsEvents: this.#link.random.below(2) === 0,
      message: (bytes) => {
        const arrived = (): void => served!.arrived(bytes.length);
        if (timesOut) {
          arrived();
          served!.consumed(bytes.length);
          return;
        }
        if (writePaths.has(path)) this.#publish('commit', path, 'is done', bytes);
        this.#publish('response', path, 'is sent', bytes);
        respond(arrived, () => {
          this.#publish('response', path, 'arrives', bytes);
          if (served!.consumed(bytes.length)) up.send(() => served!.drain());
          listener.onMessage(bytes);
        });
      },
      end: (status) => {
        const isLost = timesOut && status.code === Status.OK;
        respond(
          () => served!.statusArrived(),
          () => finish(isLost ? toStatus(new KvError('timeout'), path, silentLogger) : status, 'completed'),
        );
      },
      reset: (status) => down.send(() => finish(status, 'aborted')),
      arrivals: () => this.#arrivals,
      disconnect: () => this.#disconnect(),
    };
    const expire = (): void => finish({ code: Status.DEADLINE_EXCEEDED, message: 'deadline exceeded' }, 'aborted');
    const deadline = Number.isFinite(timeoutMs) ? this.#link.clock.after(timeoutMs!, expire) : undefined;
    this.#calls.add(finish);
    up.send(() => {
      served =
        this.#served &&
        new NetworkCall(this.#served, method, { peer: this.#link.peer, metadata, timeoutMs }, responses);
      served?.begin();
    });
    return {
      queuedBytes: 0,
      send: (message) => {
        const bytes = Buffer.from(message);
        if (!this.#calls.has(finish)) return true;
        if (writePaths.has(path)) this.#publish('proposal', path, 'is sent', bytes);
        this.#publish('request', path, 'is sent', bytes);
        up.hold(this.#drawDelayMs());
        this.#send(up, () => {
          this.#publish('request', path, 'arrives', bytes);
          const request = method.request.decode(bytes);
          this.#link.onRequest(path, request);
          served?.receive(request, bytes.length);
        });
        if (method.kind === 'unary' && strikes(this.#link.random, this.#link.faults().latePerMille))
          this.reset(logUniform(this.#link.random, 50, 1_500));
        return true;
      },
      end: () => up.send(() => served?.halfClose()),
      cancel: () => finish({ code: Status.CANCELLED, message: 'the caller canceled' }, 'aborted'),
      pause: () => {
        isPaused = true;
      },
      resume: () => {
        if (!isPaused) return;
        isPaused = false;
        this.#link.clock.soon(read);
      },
    };
  }

  openWithRequest(path: string, request: Buffer, listener: CallListener, options?: CallOptions): RpcCall {
    const call = this.open(path, listener, options);
    call.send(request);
    return call;
  }

  finish(): void {
    this.#isFinishing = true;
    if (this.#calls.size === 0) this.close('the connection was closed');
  }

  /**
   * Resets the connection, as a proxy or a firewall does. Responses in flight are lost. Requests in
   * flight are lost, or reach the member, possibly long after the client has seen the reset.
   * With `lateMs`, they arrive after that time.
   */
  reset(lateMs?: number): void {
    if (this.#established === undefined || this.#isClosed) return;
    const { up, down } = this.#established;
    const { random, clock } = this.#link;
    const fate = random.below(4);
    if (lateMs !== undefined) up.hold(lateMs);
    else if (fate === 0) up.clear();
    else if (fate === 1) up.hold(random.below(3_000));
    down.clear();
    down.hold(Number.MAX_SAFE_INTEGER);
    clock.soon(() => this.close('read ECONNRESET'));
    this.#link.onReset();
  }

  /** Delivers nothing in one direction for `durationMs`. */
  stall(direction: 'requests' | 'responses', durationMs: number): void {
    this.#established?.[direction === 'requests' ? 'up' : 'down'].hold(durationMs);
  }

  /** Closes the client's end. The member finds out after the requests in flight. */
  close(reason = 'the connection was closed'): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer.cancel();
    this.#link.connections.delete(this);
    if (this.#established !== undefined) {
      const { port, up } = this.#established;
      port.deathListeners.delete(this.#memberDied);
      up.send(this.#closeServed);
      this.#link.scheduler.after(memberKeepaliveMs, port.process.guard(this.#closeServed));
    }
    if (!this.#link.process.alive) return;
    this.#events.onClosed(reason, undefined);
    for (const fail of [...this.#calls]) fail(dropped, 'lost');
  }

  #publish(source: EventSource, path: string, what: string, bytes?: Buffer): void {
    const { listener } = this.#link.scheduler.processEvents;
    if (listener === undefined) return;
    const { peer, process } = this.#link;
    // The role of the caller and the size of the message tell apart the uses of one method.
    const kind = `${peer.replace(/\d/g, '')} ${path} ${what} ${Math.clz32(bytes?.length ?? 0)}`;
    const text = `a ${path.slice(path.lastIndexOf('/') + 1)} ${source} of ${peer.replace(/:1$/, '')} ${what}`;
    listener({ source, kind, text, process, connection: this });
  }

  #drawDelayMs(): number {
    const { delayPerMille, delayMsMax } = this.#link.faults();
    return strikes(this.#link.random, delayPerMille) ? logUniform(this.#link.random, delayMsMax / 30, delayMsMax) : 0;
  }

  #dial(): void {
    if (this.#isClosed) return;
    const { scheduler, up, down, clock } = this.#link;
    const port = up.isCut() || down.isCut() ? 'starting' : this.#link.port();
    if (port === 'starting') scheduler.after(redialMs, () => this.#dial());
    else if (port === undefined) clock.after(down.delayMs(), () => this.close('connect ECONNREFUSED'));
    else this.#accept(port);
  }

  #accept(port: ClientPort): void {
    const up = new Pipe(this.#link.up, port.process);
    const down = new Pipe(this.#link.down, this.#link.process);
    this.#established = { port, up, down };
    this.#served = port.accept();
    port.deathListeners.add(this.#memberDied);
    // The server preface comes from the process, so a paused member accepts no connection.
    up.send(() =>
      down.send(() => {
        if (this.#isClosed) return;
        this.#timer.cancel();
        this.#lastReadMs = this.#link.clock.nowMs();
        this.#keepAlive();
        this.#events.onReady();
      }),
    );
  }

  readonly #memberDied = (): void => {
    const { down } = this.#established!;
    // A host that lost power resets its connections only when it is back.
    if (this.#link.isLocal !== true && this.#link.random.below(4) === 0) {
      down.clear();
      down.hold(this.#link.random.below(4_000));
    }
    down.send(() => this.close('read ECONNRESET'));
  };

  /** Pings a silent member while calls are open, and closes the connection if it stays silent. */
  #keepAlive(): void {
    const { clock } = this.#link;
    const { intervalMs, timeoutMs } = this.#events.keepalive;
    const { up, down } = this.#established!;
    this.#timer = clock.after(intervalMs, () => {
      const sentMs = clock.nowMs();
      if (this.#calls.size === 0 || sentMs - this.#lastReadMs < intervalMs / 2) return this.#keepAlive();
      up.send(() =>
        down.send(() => {
          this.#lastReadMs = clock.nowMs();
        }),
      );
      this.#timer = clock.after(timeoutMs, () => {
        if (this.#lastReadMs < sentMs) this.close('keepalive ping timed out');
        else this.#keepAlive();
      });
    });
  }

  /** A flaky connection is reset while the message is in flight, or right after it has arrived. */
  #send(pipe: Pipe, deliver: () => void): void {
    if (!this.#link.isFlaky() && !strikes(this.#link.random, this.#link.faults().resetPerMille)) pipe.send(deliver);
    else if (this.#link.random.below(2) === 0) {
      pipe.send(deliver);
      this.reset();
    } else {
      pipe.send(() => {
        deliver();
        this.reset();
      });
    }
  }

  /** Closes the member's end, and discards the responses in flight. */
  #disconnect(): void {
    if (this.#served === undefined) return;
    const { down } = this.#established!;
    this.#closeServed();
    down.clear();
    down.send(() => this.close('read ECONNRESET'));
  }

  readonly #closeServed = (): void => {
    const served = this.#served;
    this.#served = undefined;
    served?.close();
  };
}
