/**
 * A watch of all keys that lasts for one stream. A stream leads to one running member, so all of
 * its events belong to one history. The next stream may lead to a cluster that was restored
 * in the meantime.
 */
import { unlessAborted } from '@quorate/base';
import type { CallOptions, Watcher } from '@quorate/client';
import { endpointOfWatch } from '@quorate/client/internal';
import { requestTimeoutMs, type SourceCluster } from './source-cluster.ts';

/** The reason with which {@link WatchConnection.signal} aborts when the connection is over. */
export class DisconnectedError extends Error {
  constructor() {
    super('the watch stream to the cluster broke');
  }
}

export class WatchConnection {
  /** Delivers the events received before the stream broke, and then ends. */
  readonly watcher: Watcher;
  /** Aborts as soon as the stream breaks, even while received events are still queued. */
  readonly signal: AbortSignal;
  readonly #cluster: SourceCluster;
  readonly #disconnected = new AbortController();

  /**
   * Watches from `lastRevision` itself. Before 3.4.34 and 3.5.16, etcd omits the deletes of the
   * compacted revision; while the previous revision is available, the next one is complete.
   */
  constructor(cluster: SourceCluster, lastRevision: number, signal: AbortSignal) {
    this.#cluster = cluster;
    this.signal = AbortSignal.any([signal, this.#disconnected.signal]);
    const shouldResume = (): boolean => {
      this.#disconnected.abort(new DisconnectedError());
      return false;
    };
    // requireLeader moves the watch away from a member that is partitioned from the others.
    const options = { prefix: true, startRevision: lastRevision, requireLeader: true, shouldResume, signal };
    this.watcher = cluster.watch('', options);
  }

  /** Options for a request that events wait for. It goes to their member, so that no other one can stall them. */
  get call(): CallOptions {
    const endpoint = endpointOfWatch(this.watcher);
    return { signal: this.signal, timeoutMs: requestTimeoutMs, ...(endpoint !== undefined && { endpoint }) };
  }

  /** Makes a round trip on the stream. Rejects if the stream has broken, even unnoticed so far. */
  async ping(): Promise<void> {
    // Watches that require a leader share one stream. A progress request would not do: etcd does
    // not always respond to it.
    const probe = this.#cluster.watch('\0', { requireLeader: true });
    try {
      await unlessAborted(probe.created, this.signal);
      this.signal.throwIfAborted();
    } finally {
      probe.cancel();
    }
  }

  close(): void {
    this.#disconnected.abort(new DisconnectedError());
    this.watcher.cancel();
  }
}
