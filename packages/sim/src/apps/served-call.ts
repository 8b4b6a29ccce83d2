/** The member's side of a call over the simulated network, which runs the real service handler. */
import { type Clock, FatalError, SimulatedCrash, silentLogger, type Timer } from '@quorate/base';
import { Status, WatchResponse, watchService } from '@quorate/proto';
import {
  type BidiHandler,
  cancelCall,
  listenForCancel,
  type Metadata,
  okStatus,
  type Reply,
  RequestQueue,
  type RpcStatus,
  type ServerCall,
  type ServerStream,
  type ServiceMethod,
  toStatus,
} from '@quorate/rpc';

/** What the caller sent in its request headers. */
export interface CallHead {
  readonly path: string;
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
  /** Exits the member's process, as the real server does for a fatal error in a handler. */
  readonly exit: ((error: FatalError) => void) | undefined;
}

export class ServedCall implements ServerCall, Reply<unknown>, ServerStream<unknown> {
  readonly path: string;
  readonly peer: string;
  readonly metadata: Metadata;
  readonly timeoutMs: number | undefined;
  readonly commonName = undefined;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined;
  /** Bytes sent that the caller has not read. */
  queuedBytes = 0;
  readonly #method: ServiceMethod;
  readonly #responses: ResponsePath;
  readonly #requests = new RequestQueue<never>(() => this.#isOver);
  readonly #drainListeners: (() => void)[] = [];
  #deadline: Timer | undefined;
  #isBlocked = false;
  #isOver = false;

  constructor(method: ServiceMethod, head: CallHead, responses: ResponsePath) {
    this.path = head.path;
    this.peer = head.peer;
    this.metadata = new Map(Object.entries(head.metadata));
    this.timeoutMs = head.timeoutMs;
    this.#method = method;
    this.#responses = responses;
  }

  /** Starts the deadline and the handler. */
  start(clock: Clock): void {
    if (this.timeoutMs !== undefined && Number.isFinite(this.timeoutMs)) {
      this.#deadline = clock.after(this.timeoutMs, () => {
        this.#responses.end({ code: Status.DEADLINE_EXCEEDED, message: 'context deadline exceeded' });
        this.cancel();
      });
    }
    const { kind, handler } = this.#method;
    if (kind === 'bidi' || kind === 'clientStream') (handler as BidiHandler<never, never>)(this.#requests, this, this);
    else this.#requests.onMessage((request) => handler(request, this, this));
  }

  receive(request: unknown): void {
    this.#requests.push(request as never);
  }

  halfClose(): void {
    this.#requests.end();
  }

  cancel(): void {
    if (this.#close()) cancelCall(this);
  }

  /** Records that the caller read `sizeBytes`. Returns true if the handler needs {@link drain}. */
  consumed(sizeBytes: number): boolean {
    this.queuedBytes -= sizeBytes;
    if (!this.#isBlocked || this.queuedBytes > this.#responses.windowBytes / 2) return false;
    this.#isBlocked = false;
    return true;
  }

  drain(): void {
    for (const listener of [...this.#drainListeners]) if (!this.#isOver) listener();
  }

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  onDrain(fn: () => void): void {
    this.#drainListeners.push(fn);
  }

  setHeader(): void {}

  setTrailer(): void {}

  sendHeaders(): void {}

  ok(response: unknown): void {
    this.encoded(this.#method.response.encode(response));
  }

  pieces(pieces: readonly Buffer[]): void {
    this.encoded(Buffer.concat(pieces));
  }

  encoded(bytes: Buffer): void {
    this.sendEncoded(bytes);
    this.end();
  }

  send(response: unknown): boolean {
    return this.sendEncoded(this.#method.response.encode(response));
  }

  sendEncoded(bytes: Buffer): boolean {
    if (this.#isOver) return false;
    const splits = this.#responses.splitsEvents && this.path === watchService.methods.watch.path;
    for (const message of splits ? fragmentsOf(bytes) : [Buffer.from(bytes)]) {
      this.queuedBytes += message.length;
      this.#responses.message(message);
    }
    this.#isBlocked ||= this.queuedBytes > this.#responses.windowBytes;
    return !this.#isBlocked;
  }

  end(): void {
    if (this.#close()) this.#responses.end(okStatus);
  }

  fail(error: unknown): void {
    if (error instanceof SimulatedCrash) return;
    if (error instanceof FatalError && this.#responses.exit !== undefined) {
      this.#responses.exit(error);
      return;
    }
    const status = toStatus(error, this.path, silentLogger);
    if (this.#close()) this.#responses.end(status);
  }

  /** Returns false if the call was already over. */
  #close(): boolean {
    if (this.#isOver) return false;
    this.#isOver = true;
    this.#deadline?.cancel();
    return true;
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
