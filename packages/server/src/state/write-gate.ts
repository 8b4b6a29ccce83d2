/**
 * Decides under a memory limit whether and when a write is proposed. Once it is in the log, no
 * member can reject it, not even after a restart. See docs/internals/large-writes.md.
 *
 * | the write | what happens |
 * |---|---|
 * | follows a waiting write of its connection | waits behind it |
 * | cannot fit, or its response cannot | is checked again after a read index, and rejected |
 * | has a large response | waits until that is reserved |
 * | fits, but not together with the writes in flight | waits for them |
 */
import { responseSizeOf, type WriteCost, writeCostOf } from '@quorate/apply';
import { type Clock, Fifo } from '@quorate/base';
import { type InternalRaftRequest, KvError, Status } from '@quorate/proto';
import { type Account, type Reply, type ServerCall, StatusError } from '@quorate/rpc';
import type { Access, Credentials } from '../auth/access.ts';
import type { MemberMemory } from '../common/member-memory.ts';
import type { ReadIndex } from '../consensus/read-index.ts';
import type { StateMachine } from './state-machine.ts';

export interface WriteGateOptions {
  readonly clock: Clock;
  readonly access: Pick<Access, 'check' | 'propose'>;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  /** Returns the state machine. Throws KvError while a snapshot is being installed. */
  readonly state: () => Pick<StateMachine, 'store' | 'leases' | 'sessions'>;
  /** Undefined without a memory limit, in which case every write is proposed immediately. */
  readonly memory: Pick<MemberMemory, 'sizes' | 'measureWriteBytes'> | undefined;
}

/** The call of a write. A write without one is anonymous. */
export type WriteCall = Credentials & Partial<Pick<ServerCall, 'onCancel'>>;

/** A write that has not been proposed yet. */
interface Write {
  readonly call: WriteCall | undefined;
  readonly request: InternalRaftRequest;
  reply: Reply<unknown>;
  /** Whether the member has caught up with the leader since the write arrived. */
  isCurrent: boolean;
  /** Whether it has been proposed, rejected or canceled. */
  isDone: boolean;
}

/** Writes that add less than this are not counted as in flight: the request budget bounds them. */
const countedBytesMin = 4 * 1024;
/** From this cost on, free memory is measured again, and the write's response counts toward it. */
const largeBytes = 4 * 1024 * 1024;

export class WriteGate {
  readonly #options: WriteGateOptions;
  /** The writes of each connection whose first one is waiting. Their calls' budget bounds them. */
  readonly #queues = new Map<Account | undefined, Fifo<Write>>();
  /** The cost of the counted writes that have been proposed and have not completed. */
  #inFlightBytes = 0;
  /** The writes that wait for those, in order. Each is the first of its connection. */
  readonly #blocked = new Fifo<{ readonly write: Write; readonly bytesMax: number }>();

  constructor(options: WriteGateOptions) {
    this.#options = options;
  }

  /** Proposes `request` for its caller once it fits, and replies with the result. Throws KvError. */
  propose(call: WriteCall | undefined, request: InternalRaftRequest, reply: Reply<unknown>): void {
    const { access, memory } = this.#options;
    if (memory === undefined || (this.#queues.size === 0 && isPlainPut(request))) {
      access.propose(call, request, reply);
      return;
    }
    const write: Write = { call, request, reply, isCurrent: false, isDone: false };
    const account = call?.memory?.account;
    let queue = this.#queues.get(account);
    if (queue === undefined) {
      this.#attempt(write, false);
      if (write.isDone) return;
      queue = new Fifo();
      this.#queues.set(account, queue);
    }
    queue.push(write);
    call?.onCancel?.(() => this.#cancel(write));
  }

  /** Completes `write`, or arranges for {@link #resume} to be called in a later turn. */
  #attempt(write: Write, hasTurn: boolean): void {
    try {
      write.isDone = this.#tryPropose(write, hasTurn);
    } catch (error) {
      write.isDone = true;
      write.reply.fail(error);
    }
  }

  #tryPropose(write: Write, hasTurn: boolean): boolean {
    const { call, request } = write;
    const memory = this.#options.memory!;
    const { sizes } = memory;
    const { store, leases } = this.#options.state();
    const view = store.read();
    const cost = writeCostOf(view, leases, request, sizes.writeBytes);
    const responseBytesMax = call?.memory?.responseBytesMax ?? sizes.responseBytesMax;
    const responseBytes = responseSizeOf(view, request, responseBytesMax);
    const isLarge = cost.applyBytes > largeBytes;
    const applyBytes = isLarge ? cost.applyBytes + 2 * responseBytes : cost.applyBytes;
    const writeBytes = isLarge ? Math.min(sizes.writeBytes, memory.measureWriteBytes()) : sizes.writeBytes;

    if (responseBytes > responseBytesMax) return this.#reject(write, responseAdvice);
    if (applyBytes > writeBytes) return this.#reject(write, writeAdvice);
    if (cost.leaseBytes > sizes.leaseBytes) return this.#reject(write, leaseAdvice);
    if (responseBytes > sizes.lightBytes && call?.memory?.tryReserve(responseBytes) === false) {
      call.memory.reserve(responseBytes, () => this.#resume(write, false));
      return false;
    }
    const leftBytes = Math.min(writeBytes - applyBytes - cost.addedBytes, sizes.leaseBytes - cost.leaseBytes);
    return this.#proposeInTurn(write, cost, hasTurn, Math.max(leftBytes, 0));
  }

  /** Proposes `write` unless the writes in flight take more than `bytesMax`, or it would overtake. */
  #proposeInTurn(write: Write, cost: WriteCost, hasTurn: boolean, bytesMax: number): boolean {
    const bytes = Math.ceil(cost.applyBytes + cost.addedBytes);
    if (bytes >= countedBytesMin) {
      if (this.#inFlightBytes > bytesMax || (this.#blocked.length > 0 && !hasTurn)) {
        this.#blocked.push({ write, bytesMax });
        return false;
      }
      write.reply = this.#counted(write.reply, bytes);
    }
    this.#options.access.propose(write.call, write.request, write.reply);
    return true;
  }

  /**
   * Throws the rejection, unless this member may be lagging or an earlier attempt of the write was
   * applied. Returns whether the write is complete.
   */
  #reject(write: Write, advice: string): boolean {
    const { access, reads, state } = this.#options;
    const { call, request, reply } = write;
    if (!write.isCurrent) {
      reads.confirm((error) => this.#caughtUp(write, error));
      return false;
    }
    const { username } = access.check(call, 'propose', request);
    const id = call?.requestId;
    if (id === undefined || id.attempt === 0) throw new StatusError(Status.RESOURCE_EXHAUSTED, `quorate: ${advice}`);
    // Clients take RESOURCE_EXHAUSTED to mean that a write had no effect.
    if (!state().sessions.isApplied(id, username))
      throw new StatusError(Status.UNKNOWN, `quorate: an earlier attempt may still be applied, but ${advice}`);
    access.propose(call, request, reply);
    return true;
  }

  #caughtUp(write: Write, error: KvError | undefined): void {
    write.isCurrent = true;
    if (error === undefined) this.#options.clock.soon(() => this.#resume(write, false));
    else this.#cancel(write, error);
  }

  #cancel(write: Write, error = new KvError('requestCanceled')): void {
    if (write.isDone) return;
    write.isDone = true;
    write.reply.fail(error);
    this.#options.clock.soon(() => this.#resume(write, false));
  }

  /** Continues with `write` if it is the first of its connection, and then with those behind it. */
  #resume(write: Write, hasTurn: boolean): void {
    const account = write.call?.memory?.account;
    const queue = this.#queues.get(account);
    if (queue?.peek() !== write) return;
    for (let next: Write | undefined = write; next !== undefined; next = queue.peek()) {
      if (!next.isDone) this.#attempt(next, hasTurn && next === write);
      if (!next.isDone) return;
      queue.shift();
    }
    this.#queues.delete(account);
  }

  /** Returns a reply that counts `bytes` as in flight until it is used. */
  #counted(reply: Reply<unknown>, bytes: number): Reply<unknown> {
    this.#inFlightBytes += bytes;
    return new NotifyingReply(reply, () => {
      this.#inFlightBytes -= bytes;
      // This runs during apply.
      if (this.#blocked.length > 0) this.#options.clock.soon(() => this.#unblock());
    });
  }

  #unblock(): void {
    for (let first = this.#blocked.peek(); first !== undefined; first = this.#blocked.peek()) {
      if (!first.write.isDone && this.#inFlightBytes > first.bytesMax) return;
      this.#blocked.shift();
      this.#resume(first.write, true);
    }
  }
}

const writeAdvice =
  "the write does not fit in the member's memory limit; delete smaller ranges, or change fewer keys per request";
const responseAdvice =
  "the response does not fit in the member's memory limit; paginate with a limit on each range, or delete smaller ranges";
const leaseAdvice =
  "the lease has too many keys for its expiry to fit in the member's memory limit; attach further keys to another lease";

function isPlainPut({ put }: InternalRaftRequest): boolean {
  return put !== undefined && put.lease === 0n && !put.prevKv && !put.ignoreValue;
}

/** Calls `onReply` before it passes on the response or error. */
class NotifyingReply implements Reply<unknown> {
  readonly takesMessages: boolean;
  private readonly reply: Reply<unknown>;
  private readonly onReply: () => void;

  constructor(reply: Reply<unknown>, onReply: () => void) {
    this.takesMessages = reply.takesMessages === true;
    this.reply = reply;
    this.onReply = onReply;
  }

  ok(response: unknown): void {
    this.onReply();
    this.reply.ok(response);
  }

  encoded(bytes: Buffer): void {
    this.onReply();
    this.reply.encoded(bytes);
  }

  pieces(pieces: readonly Buffer[]): void {
    this.onReply();
    this.reply.pieces(pieces);
  }

  fail(error: unknown): void {
    this.onReply();
    this.reply.fail(error);
  }
}
