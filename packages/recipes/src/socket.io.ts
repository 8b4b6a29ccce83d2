/**
 * A Socket.IO adapter that connects the replicas of an application through `quorate/pubsub`.
 *
 * @module socket.io
 */

import { sleep } from '@quorate/base';
import { ClosedError, type ValueSpace } from '@quorate/client';
import { type OptionTable, parseStrictOptions, retryDelayMs, warn, warnOnce } from '@quorate/client/internal';
import {
  type Adapter,
  ClusterAdapterWithHeartbeat,
  type ClusterMessage,
  type ClusterResponse,
} from 'socket.io-adapter';
import { publish, subscribe } from './pubsub.ts';
import { ProblemReports } from './queue/problem-reports.ts';
import { checkName } from './shared/check-name.ts';
import { checkSpace } from './shared/check-space.ts';
import { decodeMessage, encodeMessage } from './socket.io/codec.ts';

/** Options of the Socket.IO adapter. */
export interface AdapterOptions {
  /** Separates applications that share a store. Default: `default`. */
  readonly name?: string | undefined;
  /** Milliseconds between the heartbeats of a replica, in each Socket.IO namespace. Default: 5,000. */
  readonly heartbeatInterval?: number | undefined;
  /** Milliseconds without a message after which a replica counts as down. Default: 10,000. */
  readonly heartbeatTimeout?: number | undefined;
  /** Called when this replica may have missed broadcasts. Default: a process warning. */
  readonly onGap?: (() => void) | undefined;
  /** Receives errors of publishing and subscribing, and undefined after recovery. Default: a process warning. */
  readonly onProblem?: ((problem: unknown) => void) | undefined;
}

/** The part of a Socket.IO namespace that the adapter reads. */
interface SocketNamespace {
  readonly name: string;
  readonly server: { readonly opts?: { readonly connectionStateRecovery?: unknown } };
}

const optionNames: OptionTable<AdapterOptions> = {
  name: true,
  heartbeatInterval: 'number',
  heartbeatTimeout: 'number',
  onGap: 'callback',
  onProblem: 'callback',
};

/**
 * Returns an adapter for the `adapter` option of a Socket.IO server. Close the server before `db`.
 *
 * @example
 * ```ts
 * const io = new Server(httpServer, { adapter: createAdapter(db) });
 * ```
 */
export function createAdapter(db: ValueSpace, options: AdapterOptions = {}): typeof Adapter {
  checkSpace('the Socket.IO adapter', db);
  const parsed = parseStrictOptions('the Socket.IO adapter', options, optionNames);
  const prefix = `socket.io/${checkName('a Socket.IO adapter', parsed.name ?? 'default')}`;
  return class extends PubSubAdapter {
    constructor(nsp: SocketNamespace) {
      // The name of a namespace starts with a slash.
      super(nsp, db, prefix + nsp.name, parsed);
    }
  };
}

/** Carries all requests and responses of one Socket.IO namespace on one channel. */
class PubSubAdapter extends ClusterAdapterWithHeartbeat {
  readonly #db: ValueSpace;
  readonly #channel: string;
  readonly #onGap: AdapterOptions['onGap'];
  readonly #problems: ProblemReports<'publish' | 'subscribe'>;
  readonly #closed = new AbortController();
  #started: Promise<void> | undefined;
  #lastPublish: Promise<unknown> | undefined;

  constructor(nsp: SocketNamespace, db: ValueSpace, channel: string, options: AdapterOptions) {
    const { name: _, onGap, onProblem, ...heartbeats } = options;
    super(nsp, heartbeats as Record<string, number>);
    this.#db = db;
    this.#channel = channel;
    this.#onGap = onGap;
    this.#problems = new ProblemReports(`the Socket.IO adapter of ${JSON.stringify(nsp.name)}`, onProblem);
    if (nsp.server.opts?.connectionStateRecovery)
      warnOnce('the Socket.IO adapter does not support connectionStateRecovery, so no session will be recovered');
    // Socket.IO 4.8.1 and earlier never call it.
    void this.init();
  }

  /** Resolves when the replica receives broadcasts, or is closed. Applications can call it to wait. */
  override init(): Promise<void> {
    this.#started ??= this.#subscribe();
    return this.#started;
  }

  /** Resolves when the earlier messages, and the notice to the other replicas, are settled. */
  override async close(): Promise<void> {
    if (!this.#closed.signal.aborted) {
      this.#closed.abort();
      super.close();
    }
    await this.#lastPublish?.catch(() => {});
  }

  protected override async doPublish(message: ClusterMessage | ClusterResponse): Promise<string> {
    try {
      this.#lastPublish = publish(this.#db, this.#channel, encodeMessage(message));
      await this.#lastPublish;
      this.#problems.clear('publish');
      // Only connection state recovery uses the offset.
      return '';
    } catch (error) {
      // The base class swallows the error.
      if (!(error instanceof ClosedError && this.#closed.signal.aborted)) this.#problems.report('publish', error);
      throw error;
    }
  }

  /** The other replicas ignore the response, because they do not know its request ID. */
  protected override async doPublishResponse(_requester: string, response: ClusterResponse): Promise<void> {
    await this.doPublish(response);
  }

  /** Retries until the adapter or the handle is closed, because Socket.IO ignores a failed `init`. */
  async #subscribe(): Promise<void> {
    const { signal } = this.#closed;
    const onProblem = (error: unknown): void =>
      error === undefined ? this.#problems.clear('subscribe') : this.#problems.report('subscribe', error);
    const options = { signal, onGap: this.#onGap, onProblem };
    while (!signal.aborted) {
      try {
        await subscribe<Buffer>(this.#db, this.#channel, (bytes) => this.#receive(bytes), options);
        onProblem(undefined);
        if (!signal.aborted) super.init();
        return;
      } catch (error) {
        if (signal.aborted) return;
        onProblem(error);
        if (error instanceof ClosedError) return;
        await sleep(this.#db.clock, retryDelayMs(error), signal);
      }
    }
  }

  #receive(bytes: Buffer): void {
    let message: ClusterMessage;
    try {
      message = decodeMessage(bytes) as ClusterMessage;
    } catch {
      warn(`the Socket.IO adapter skipped a malformed message on the channel ${JSON.stringify(this.#channel)}`);
      return;
    }
    this.onMessage(message, '');
  }
}
