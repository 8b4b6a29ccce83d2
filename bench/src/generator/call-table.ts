/**
 * In-flight calls by stream id. A ring buffer works because the ids of a connection's open streams
 * are close together.
 */

/** Called once when a call completes, with false if it failed. */
export type OnResponse = (succeeded: boolean) => void;

/** Sends a caller's next request. It is called again after each response. */
export type Caller = (onResponse: OnResponse) => void;

/** Ring sizes are powers of two. */
const smallestRing = 64;

export class CallTable {
  #streams = new Uint32Array(smallestRing);
  #calls: (OnResponse | undefined)[] = new Array(smallestRing).fill(undefined);

  add(stream: number, call: OnResponse): void {
    const at = this.#at(stream);
    if (this.#calls[at] !== undefined) {
      this.#grow();
      this.add(stream, call);
      return;
    }
    this.#streams[at] = stream;
    this.#calls[at] = call;
  }

  /** Removes and returns the call of a stream, or undefined if there is none. */
  take(stream: number): OnResponse | undefined {
    const at = this.#at(stream);
    if (this.#streams[at] !== stream) return undefined;
    const call = this.#calls[at];
    this.#calls[at] = undefined;
    return call;
  }

  /** Client-initiated streams have odd ids, so the lowest bit is dropped. */
  #at(stream: number): number {
    return (stream >>> 1) & (this.#calls.length - 1);
  }

  #grow(): void {
    const streams = this.#streams;
    const calls = this.#calls;
    this.#streams = new Uint32Array(calls.length * 2);
    this.#calls = new Array(calls.length * 2).fill(undefined);
    for (let i = 0; i < calls.length; i++) if (calls[i] !== undefined) this.add(streams[i]!, calls[i]!);
  }
}
