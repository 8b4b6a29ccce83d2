/** The member's side of a call over the simulated network, which runs the real service handler. */
import { FatalError, SimulatedCrash } from '@quorate/base';
import { KvError, Status, WatchResponse, watchService } from '@quorate/proto';
import {
  type CallGroup,
  okStatus,
  type Reply,
  type RpcStatus,
  type ServerStream,
  type ServiceMethod,
} from '@quorate/rpc';
import { SimCall } from '../cluster/member-calls.ts';

/** What the caller sent in its request headers. */
export interface CallHead {
  readonly peer: string;
  readonly metadata: Readonly<Record<string, string>>;
  readonly timeoutMs: number | undefined;
}

/** The way back to the caller. */
export interface ResponsePath {
  /** Number of unread bytes above which the handler must wait. */
  readonly windowBytes: number;
  /** Whether each watch event gets its own fragment, as if all values were huge. */
  readonly splitsEvents: boolean;
  message(bytes: Buffer): void;
  end(status: RpcStatus): void;
  /** Ends the call at the client, which discards the responses that it has not read. */
  reset(status: RpcStatus): void;
  /** Returns the number of responses that have arrived on the whole connection. */
  arrivals(): number;
  /** Closes the connection at the member. */
  disconnect(): void;
  /** Exits the member's process, as the real server does for a fatal error in a handler. */
  readonly exit: (error: FatalError) => void;
}

/**
 * The network has no buffers: a response takes the member's memory until it has arrived and fits in
 * the caller's window.
 */
export class NetworkCall extends SimCall implements Reply<unknown>, ServerStream<unknown> {
  readonly peer: string;
  readonly #responses: ResponsePath;
  readonly #drainListeners: (() => void)[] = [];
  /** Invariant: readBytes <= arrivedBytes <= sentBytes. */
  #sentBytes = 0;
  #arrivedBytes = 0;
  #readBytes = 0;
  #hasStatusArrived = false;
  #isBlocked = false;

  constructor(group: CallGroup, method: ServiceMethod, head: CallHead, responses: ResponsePath) {
    const timeoutMs = Number.isFinite(head.timeoutMs) ? head.timeoutMs : undefined;
    super(group, method, new Map(Object.entries(head.metadata)), timeoutMs);
    this.peer = head.peer;
    this.#responses = responses;
  }

  /** Bytes sent that the caller has not read. */
  get queuedBytes(): number {
    return this.#sentBytes - this.#readBytes;
  }

  /** Runs a handler that takes a stream of requests. Others wait for their request. */
  begin(): void {
    if (this.hasRequestStream) this.run(this.requests);
  }

  receive(request: unknown, sizeBytes: number): void {
    if (this.hasRequestStream) this.requests.push(request);
    else this.submit(request, sizeBytes);
  }

  halfClose(): void {
    this.requests.end();
  }

  /** Records that a response of `sizeBytes` has reached the caller's process. */
  arrived(sizeBytes: number): void {
    this.#arrivedBytes += sizeBytes;
    this.#releaseFlushed();
  }

  statusArrived(): void {
    this.#hasStatusArrived = true;
    this.#releaseFlushed();
  }

  /** Records that the caller read `sizeBytes`. Returns true if the handler needs {@link drain}. */
  consumed(sizeBytes: number): boolean {
    this.#readBytes += sizeBytes;
    this.#releaseFlushed();
    if (!this.#isBlocked || this.queuedBytes > this.#responses.windowBytes / 2) return false;
    this.#isBlocked = false;
    return true;
  }

  drain(): void {
    for (const listener of [...this.#drainListeners]) if (!this.isOver) listener();
  }

  override clientProgress(): number {
    // A call with an open window only waits for its turn on the connection.
    return this.#isWindowClosed ? this.#flushedBytes : this.#responses.arrivals();
  }

  /** Resets a stream that is not read, and disconnects a frozen client, like the HTTP/2 server. */
  override evict(othersWait: boolean): void {
    const isEmbedded = this.group.account!.isEmbedded && this.method.kind === 'unary';
    if (this.#isWindowClosed && !isEmbedded) {
      this.#responses.reset({
        code: Status.INTERNAL,
        message: 'Received RST_STREAM with code 2 (Internal server error)',
      });
      this.close();
    } else if (othersWait) this.#responses.disconnect();
  }

  onDrain(fn: () => void): void {
    this.#drainListeners.push(fn);
  }

  encoded(bytes: Buffer): void {
    this.sendEncoded(bytes);
    this.end();
  }

  sendEncoded(bytes: Buffer): boolean {
    if (this.isOver) return false;
    const splits = this.#responses.splitsEvents && this.path === watchService.methods.watch.path;
    for (const message of splits ? fragmentsOf(bytes) : [Buffer.from(bytes)]) {
      this.#sentBytes += message.length;
      this.#responses.message(message);
    }
    this.reserved?.sent(this.#sentBytes - this.#flushedBytes);
    this.#isBlocked ||= this.queuedBytes > this.#responses.windowBytes;
    return !this.#isBlocked;
  }

  end(): void {
    if (this.respond()) this.#responses.end(okStatus);
  }

  override fail(error: unknown): void {
    if (error instanceof SimulatedCrash) return;
    if (error instanceof FatalError) this.#responses.exit(error);
    else super.fail(error);
  }

  /** Rethrows an unexpected exception, so that it fails the run. */
  override crash(error: unknown): void {
    if (!(error instanceof KvError)) throw error;
    super.crash(error);
  }

  protected sendError(status: RpcStatus): void {
    this.#responses.end(status);
  }

  /** Bytes that have left the member's memory. */
  get #flushedBytes(): number {
    return Math.min(this.#arrivedBytes, this.#readBytes + this.#responses.windowBytes);
  }

  get #isWindowClosed(): boolean {
    return this.#flushedBytes < this.#arrivedBytes;
  }

  #releaseFlushed(): void {
    const unsentBytes = this.#sentBytes - this.#flushedBytes;
    this.reserved?.setUnsent(unsentBytes);
    if (this.#hasStatusArrived && unsentBytes === 0) this.close();
  }
}

function fragmentsOf(bytes: Buffer): Buffer[] {
  const response = WatchResponse.decode(bytes);
  const { events } = response;
  if (events.length <= 1) return [Buffer.from(bytes)];
  return events.map((event, i) =>
    WatchResponse.encode({ ...response, events: [event], fragment: response.fragment || i < events.length - 1 }),
  );
}
