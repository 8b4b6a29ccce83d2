/**
 * Counts the replicas that respond to a broadcast with acknowledgments. Socket.IO needs the exact
 * number, and replicas can start or close while the count waits for the discovery.
 */
import type { ClusterMessage, ClusterResponse } from 'socket.io-adapter';
import * as library from 'socket.io-adapter';

type Message = (ClusterMessage | ClusterResponse) & { readonly startRevision?: number | undefined };

export class Recipients {
  readonly #requestId: string;
  /** The revision of the broadcast, once its sender has received it. */
  #revision: number | undefined;
  /** The running replicas that subscribed too late for the broadcast. */
  readonly #late = new Set<string>();
  readonly #responders = new Set<string>();
  #closedResponderCount = 0;

  constructor(requestId: string) {
    this.#requestId = requestId;
  }

  observe(message: Message, revision: number): void {
    const { MessageType } = library;
    const { type, uid, startRevision } = message;
    if (type === MessageType.BROADCAST && message.data.requestId === this.#requestId) this.#revision = revision;
    else if (type === MessageType.INITIAL_HEARTBEAT) {
      if (this.#revision !== undefined && startRevision! >= this.#revision) this.#late.add(uid);
    } else if (type === MessageType.BROADCAST_CLIENT_COUNT && message.data.requestId === this.#requestId) {
      this.#late.delete(uid);
      this.#responders.add(uid);
    } else if (type === MessageType.ADAPTER_CLOSE) {
      this.#late.delete(uid);
      if (this.#responders.has(uid)) this.#closedResponderCount++;
    }
  }

  /** Returns what to add to the number of running replicas. The sender always counts. */
  correction(sender: string): number {
    return this.#closedResponderCount - [...this.#late].filter((uid) => uid !== sender).length;
  }
}
