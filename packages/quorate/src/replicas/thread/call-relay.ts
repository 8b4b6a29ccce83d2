/** Passes the application's calls to the replica in this thread, and their responses back. */
import { TransientMap, Wakeup } from '@quorate/base';
import type { Attempt, BidiStream } from '@quorate/client/internal';
import type { Replica } from '@quorate/fleet';
import { MemberChannel, type Relay, type RelayedCall, tableOf } from '@quorate/server';
import { copyError } from './error-copy.ts';
import { FrameKind, type FrameReader, type FrameWriter } from './frames.ts';
import {
  isOperation,
  metadataByFlags,
  type Operation,
  renewTablePath,
  streamWindowBytes,
  windowBytesOf,
} from './protocol.ts';

/** A stream, or a unary call that is not served by a member in this thread. */
class ChannelCall {
  readonly cancellation = new AbortController();
  /** Notified when `creditBytes` grows, or the call is closed. */
  readonly changed = new Wakeup();
  creditBytes = streamWindowBytes;
  requests: BidiStream | undefined;

  close(): void {
    this.cancellation.abort();
    this.changed.notify();
  }
}

export class CallRelay implements Relay {
  readonly #replica: Replica;
  readonly #writer: FrameWriter;
  readonly #paths: string[] = [];
  /** The calls that are running, or whose response is held. */
  readonly #calls = new TransientMap<number, RelayedCall | ChannelCall>();

  constructor(replica: Replica, writer: FrameWriter) {
    this.#replica = replica;
    this.#writer = writer;
  }

  /** Handles a frame of a call. */
  receive(frame: FrameReader): void {
    const { kind, id } = frame;
    if (kind === FrameKind.unary || kind === FrameKind.serverStream || kind === FrameKind.bidiStream) {
      this.#start(frame);
      return;
    }
    if (kind === FrameKind.path) {
      this.#paths.push(frame.payload.toString());
      return;
    }
    const call = this.#calls.get(id);
    if (kind === FrameKind.close) {
      this.#calls.delete(id);
      call?.close();
      if (frame.amount > 0) this.#writer.write(FrameKind.canceled, id, undefined, frame.amount);
    }
    if (!(call instanceof ChannelCall)) return;
    if (kind === FrameKind.message) call.requests?.send(frame.payload);
    if (kind === FrameKind.end) call.requests?.end();
    if (kind !== FrameKind.credit) return;
    call.creditBytes += frame.amount;
    call.changed.notify();
  }

  respond(call: RelayedCall, response: Buffer | readonly Buffer[], isHeld: boolean): void {
    const kind = isHeld ? FrameKind.heldResponse : FrameKind.response;
    if (isHeld) this.#calls.set(call.id, call);
    else this.#calls.delete(call.id);
    if (Buffer.isBuffer(response)) this.#writer.write(kind, call.id, response);
    else if (response.length === 1) this.#writer.handOver(kind, call.id, response[0]!);
    else this.#writer.writeAlone(kind, call.id, response);
  }

  fail(id: number, error: unknown): void {
    this.#calls.delete(id);
    this.#writer.writeValue(FrameKind.failure, id, copyError(error));
  }

  #start({ kind, id, path: number, flags, amount, payload: request }: FrameReader): void {
    const path = this.#paths[number]!;
    const timeoutMs = Number.isNaN(amount) ? undefined : amount;
    const attempt = { timeoutMs, signal: undefined, metadata: metadataByFlags[flags]! };
    const member = this.#replica.channel.inProcess;
    if (path === renewTablePath) void this.#renewTable(id, request);
    else if (kind === FrameKind.unary && member instanceof MemberChannel && !isOperation(path)) {
      const call = member.relay(path, request, attempt, this, id);
      if (!call.isOver) this.#calls.set(id, call);
    } else void this.#run(kind, id, path, request, attempt);
  }

  async #renewTable(id: number, request: Buffer): Promise<void> {
    const grant = await tableOf(this.#replica.channel)?.renew(JSON.parse(request.toString()));
    this.#writer.writeValue(FrameKind.grant, id, grant ?? {});
  }

  async #run(kind: FrameKind, id: number, path: string, request: Buffer, given: Attempt): Promise<void> {
    const { channel } = this.#replica;
    const call = new ChannelCall();
    const { signal } = call.cancellation;
    const attempt = { ...given, signal };
    this.#calls.set(id, call);
    try {
      if (kind === FrameKind.unary) {
        const response = await (isOperation(path)
          ? this.#perform(path, attempt)
          : channel.unary(path, request, attempt));
        this.#writer.write(FrameKind.response, id, response ?? undefined);
      } else {
        if (kind === FrameKind.bidiStream) call.requests = channel.bidiStream(path, attempt);
        await this.#send(id, call, call.requests?.responses ?? channel.serverStream(path, request, attempt));
      }
      this.#calls.delete(id);
    } catch (error) {
      if (!signal.aborted) this.fail(id, error);
    }
  }

  /** Reads no further while the window is full, which holds back the stream at its source. */
  async #send(id: number, call: ChannelCall, responses: AsyncIterable<Buffer>): Promise<void> {
    const { signal } = call.cancellation;
    for await (const response of responses) {
      if (signal.aborted) return;
      this.#writer.write(FrameKind.message, id, response);
      call.creditBytes -= windowBytesOf(response);
      while (call.creditBytes <= 0 && !signal.aborted) await call.changed.wait();
    }
    this.#writer.write(FrameKind.end, id);
  }

  #perform(operation: Operation, { timeoutMs, signal }: Attempt): Promise<void> {
    const replica = this.#replica;
    if (operation === 'connect') return replica.channel.connect(timeoutMs!, signal);
    if (operation === 'compacted') return replica.compacted();
    if (replica.leave === undefined) throw new TypeError('leave() requires cluster.voters');
    return replica.leave(operation);
  }
}
