/** Collects the responses to one request, and decides when all replicas have responded. */
import { Deferred } from '@quorate/base';
import type { ClusterMessage, ClusterResponse } from 'socket.io-adapter';
import * as library from 'socket.io-adapter';

type Message = (ClusterMessage | ClusterResponse) & { readonly startRevision?: number | undefined };

/**
 * A request is `complete` if every other replica has responded, closed, lost its registration, or subscribed after it.
 * It is `silent` if it only awaits registered replicas without recent heartbeats, which are slow or have crashed.
 */
export type Progress = 'pending' | 'silent' | 'complete';

export class Recipients {
  /** The sockets or acknowledgment of each replica, or its client count for a broadcast. */
  readonly responses: Map<string, unknown> = new Map();
  readonly requestId: string;
  readonly #sender: string;
  /** The revision of the request, once its sender has received it. */
  #revision: number | undefined;
  /** The running replicas that subscribed too late for the request. */
  readonly #late = new Set<string>();
  readonly #closed = new Set<string>();
  #registered: readonly string[] | undefined;
  #changed: Deferred<void> | undefined;

  constructor(sender: string, requestId: string) {
    this.#sender = sender;
    this.requestId = requestId;
  }

  /** Resolves after the next message or listing. */
  get changed(): Promise<void> {
    this.#changed ??= new Deferred();
    return this.#changed.promise;
  }

  observe(message: Message, revision: number): void {
    const { MessageType } = library;
    const { type, uid, startRevision } = message;
    if (type === MessageType.INITIAL_HEARTBEAT) {
      if (uid !== this.#sender && this.#revision !== undefined && startRevision! >= this.#revision) this.#late.add(uid);
    } else if (type === MessageType.ADAPTER_CLOSE) {
      this.#late.delete(uid);
      this.#closed.add(uid);
    } else if ('data' in message && 'requestId' in message.data && message.data.requestId === this.requestId) {
      if (type === MessageType.FETCH_SOCKETS_RESPONSE) this.responses.set(uid, message.data.sockets);
      else if (type === MessageType.SERVER_SIDE_EMIT_RESPONSE) this.responses.set(uid, message.data.packet);
      else if (type === MessageType.BROADCAST_CLIENT_COUNT) this.responses.set(uid, message.data.clientCount);
      else this.#revision ??= revision;
    }
    this.#notify();
  }

  /** Records a listing of the other registered replicas. A replica that is missing from any listing is not awaited. */
  listed(uids: readonly string[]): void {
    this.#registered = this.#registered?.filter((uid) => uids.includes(uid)) ?? uids;
    this.#notify();
  }

  /** `runningCount` is the number of other replicas with recent heartbeats, which need not be registered. */
  progress(runningCount: number): Progress {
    const done = new Set([...this.responses.keys(), ...this.#late].filter((uid) => !this.#closed.has(uid)));
    if (this.#registered === undefined || done.size < runningCount) return 'pending';
    return this.#registered.every((uid) => done.has(uid) || this.#closed.has(uid)) ? 'complete' : 'silent';
  }

  #notify(): void {
    this.#changed?.resolve();
    this.#changed = undefined;
  }
}
