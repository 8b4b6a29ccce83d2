/**
 * Bounds the responses buffered for a stream's reader. At the limit, the call is paused and HTTP/2
 * flow control holds back the member.
 */
import { Mailbox } from '../common/mailbox.ts';

/** Maximum buffered bytes. One response may exceed it. */
const waitingBytesMax = 1024 * 1024;
/** Estimated memory overhead per response. */
const overheadBytes = 200;

/** Flow control of a streaming call. */
export interface PausableCall {
  pause(): void;
  resume(): void;
  cancel(): void;
}

export class ReadAhead {
  readonly responses: Mailbox<Buffer>;
  readonly #call: () => PausableCall | undefined;
  #waitingBytes = 0;

  /** `call` is evaluated lazily, and returns undefined if the call never started. */
  constructor(call: () => PausableCall | undefined) {
    this.#call = call;
    this.responses = new Mailbox({ onTake: (response) => this.#taken(response), onLeave: () => call()?.cancel() });
  }

  /** Memory that the unread responses occupy. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** Buffers a response. */
  push(response: Buffer): void {
    this.#waitingBytes += response.length + overheadBytes;
    this.responses.push(response);
    if (this.#waitingBytes >= waitingBytesMax) this.#call()?.pause();
  }

  #taken(response: Buffer): void {
    this.#waitingBytes -= response.length + overheadBytes;
    if (this.#waitingBytes < waitingBytesMax) this.#call()?.resume();
  }
}
