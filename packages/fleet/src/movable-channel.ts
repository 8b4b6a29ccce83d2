/** A channel whose target can be replaced while it is in use. */
import type { Clock } from '@quorate/base';
import { RpcError } from '@quorate/client';
import {
  type Attempt,
  type BidiStream,
  type Channel,
  embeddedEndpoint as endpoint,
  Mailbox,
} from '@quorate/client/internal';
import { Status } from '@quorate/proto';

/**
 * Sends each call to the current target. Without one, {@link connect} waits and calls fail as
 * unsent. Targets are owned by their creator, so neither moving nor `close` affects them.
 */
export class MovableChannel implements Channel {
  /** A write in flight can lose its target, so it needs a request ID. */
  readonly carriesAnyPath = true;
  readonly #clock: Clock;
  /** Callbacks to run at the next move. */
  readonly #waiters = new Set<() => void>();
  protected target: Channel | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Sends later calls to `target`. Calls in flight stay where they are. */
  moveTo(target: Channel | undefined): void {
    this.target = target;
    if (target !== undefined) for (const wake of [...this.#waiters]) wake();
  }

  get isConnected(): boolean {
    return this.target?.isConnected === true;
  }

  get inProcess(): Channel['inProcess'] {
    return this.target?.inProcess;
  }

  get directReader(): Channel['directReader'] {
    return this.target?.directReader;
  }

  async connect(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const untilMs = this.#clock.nowMs() + timeoutMs;
    if (this.target === undefined) await this.#moved(timeoutMs, signal);
    await this.target?.connect(Math.max(untilMs - this.#clock.nowMs(), 0), signal);
  }

  unary(path: string, request: Buffer, attempt: Attempt): Promise<Buffer> {
    return (this.target ?? nowhere).unary(path, request, attempt);
  }

  serverStream(path: string, request: Buffer, attempt: Attempt): AsyncIterable<Buffer> {
    return (this.target ?? nowhere).serverStream(path, request, attempt);
  }

  bidiStream(path: string, attempt: Attempt): BidiStream {
    return (this.target ?? nowhere).bidiStream(path, attempt);
  }

  close(): void {}

  #moved(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const settle = (outcome: () => void) => (): void => {
        timer.cancel();
        signal?.removeEventListener('abort', abort);
        this.#waiters.delete(wake);
        outcome();
      };
      const wake = settle(resolve);
      const abort = settle(() => reject(signal?.reason));
      const expire = settle(() => reject(noMember()));
      const timer = this.#clock.after(timeoutMs, expire);
      signal?.addEventListener('abort', abort);
      this.#waiters.add(wake);
    });
  }
}

/** Returns a channel on which every call fails immediately with the result of `error`. */
export function failingChannel(error: () => unknown): Channel {
  const responses = (): Mailbox<Buffer> => {
    const mailbox = new Mailbox<Buffer>();
    mailbox.fail(error());
    return mailbox;
  };
  const ignore = (): void => {};
  return {
    isConnected: true,
    connect: () => Promise.resolve(),
    unary: () => Promise.reject(error()),
    serverStream: responses,
    bidiStream: () => ({ responses: responses(), send: ignore, end: ignore, cancel: ignore }),
    close: ignore,
  };
}

const nowhere = failingChannel(noMember);

function noMember(): RpcError {
  return new RpcError({ status: Status.UNAVAILABLE, details: 'no member is available yet', endpoint, sent: false });
}
