/**
 * Memory for the rows of long lists, which goes from the member's thread to one that reads, back
 * with the rows, and is used again once a socket has taken them. Memory that is thrown away
 * instead counts as garbage outside of V8's heap, for which V8 marks the whole heap after every 64
 * MB, and puts wait meanwhile.
 */

const megabyte = 1024 * 1024;
/** For the row with which a slice of a list reaches its limit (`long-list.ts` in the server). */
const lastRowBytesMax = 64 * 1024;
/** Beyond the rows themselves: what stands before each. */
const headBytesMax = 64 * 1024;
/** Of the pieces; the largest holds a whole slice. */
const sizes = [1, 2, 4, 8].map((count) => count * megabyte + lastRowBytesMax + headBytesMax);
/** For fewer bytes of rows than this, a piece would mostly be empty. */
const rowBytesMin = 512 * 1024;
/** Memory that was not used for so long goes, at the latest after twice as long. */
const keptMs = 5_000;

export class AnswerMemory {
  /** Given back since the last look, and before it. */
  #recent: ArrayBuffer[] = [];
  #older: ArrayBuffer[] = [];
  /** With rows that are still needed. What is not given back is left to the garbage collector. */
  #used = new WeakSet<ArrayBufferLike>();
  #forgetting: NodeJS.Timeout | undefined;

  /** For `rowBytes` of rows; undefined when none of these pieces fits them. */
  take(rowBytes: number): ArrayBuffer | undefined {
    const size = sizes.find((one) => one >= rowBytes + headBytesMax);
    if (rowBytes < rowBytesMin || size === undefined) return undefined;
    const unused = takeFrom(this.#recent, size) ?? takeFrom(this.#older, size);
    return unused ?? (Buffer.allocUnsafeSlow(size).buffer as ArrayBuffer);
  }

  /** Rows came back in `memory`, perhaps in such that was taken here. */
  returned(memory: ArrayBufferLike): void {
    if (sizes.includes(memory.byteLength)) this.#used.add(memory);
  }

  /** Nobody reads these rows any more. Memory that is not from here is left alone. */
  giveBack(rows: readonly Buffer[]): void {
    for (const { buffer } of rows) if (this.#used.delete(buffer)) this.#recent.push(buffer as ArrayBuffer);
    if (this.#recent.length > 0) this.#lookLater();
  }

  #lookLater(): void {
    this.#forgetting ??= setTimeout(() => this.#forgetOlder(), keptMs).unref();
  }

  #forgetOlder(): void {
    this.#forgetting = undefined;
    this.#older = this.#recent;
    this.#recent = [];
    if (this.#older.length > 0) this.#lookLater();
  }
}

/** The one that was given back last, so that those which are not needed grow old. */
function takeFrom(pieces: ArrayBuffer[], size: number): ArrayBuffer | undefined {
  const at = pieces.findLastIndex(({ byteLength }) => byteLength === size);
  return at < 0 ? undefined : pieces.splice(at, 1)[0];
}
