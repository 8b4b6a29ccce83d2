/**
 * Bounds the responses buffered for a stream's reader. At the limit, the call is paused and HTTP/2
 * flow control holds back the member.
 */
import { Mailbox } from './mailbox.ts';

/** Maximum buffered bytes. One response may exceed it. */
const waitingBytesMax = 1024 * 1024;
/** Estimated memory overhead per response. */
const overheadBytes = 200;

/** Flow control of a streaming call. */
export interface AnsweringCall {
  pause(): void;
  resume(): void;
  cancel(): void;
}

export class ReadAhead {
  readonly responses: Mailbox<Buffer>;
  readonly #call: () => AnsweringCall | undefined;
  #waitingBytes = 0;

  /** `call` is evaluated lazily, and returns undefined if the call never started. */
  constructor(call: () => AnsweringCall | undefined) {
    this.#call = call;
    this.responses = new Mailbox({ onTake: (answer) => this.#taken(answer), onLeave: () => call()?.cancel() });
  }

  /** Buffers a response. */
  push(answer: Buffer): void {
    this.#waitingBytes += answer.length + overheadBytes;
    this.responses.push(answer);
    if (this.#waitingBytes >= waitingBytesMax) this.#call()?.pause();
  }

  #taken(answer: Buffer): void {
    this.#waitingBytes -= answer.length + overheadBytes;
    if (this.#waitingBytes < waitingBytesMax) this.#call()?.resume();
  }
}
