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
/** Unused memory is kept for as long as that after the last list. */
const keptMs = 10_000;
const keptBytesMax = 150 * megabyte;

export class AnswerMemory {
  #unused: ArrayBuffer[] = [];
  /** With rows that are still needed. What is not given back is left to the garbage collector. */
  #used = new WeakSet<ArrayBufferLike>();
  #forgetting: NodeJS.Timeout | undefined;

  /** For `rowBytes` of rows; undefined when none of these pieces fits them. */
  take(rowBytes: number): ArrayBuffer | undefined {
    const size = sizes.find((one) => one >= rowBytes + headBytesMax);
    if (rowBytes < rowBytesMin || size === undefined) return undefined;
    const at = this.#unused.findLastIndex(({ byteLength }) => byteLength === size);
    return at < 0 ? (Buffer.allocUnsafeSlow(size).buffer as ArrayBuffer) : this.#unused.splice(at, 1)[0];
  }

  /** Rows came back in `memory`, perhaps in such that was taken here. */
  returned(memory: ArrayBufferLike): void {
    if (sizes.includes(memory.byteLength)) this.#used.add(memory);
  }

  /** Nobody reads these rows any more. Memory that is not from here is left alone. */
  giveBack(rows: readonly Buffer[]): void {
    for (const { buffer } of rows) if (this.#used.delete(buffer)) this.#unused.push(buffer as ArrayBuffer);
    if (this.#unused.length === 0) return;
    // The oldest go: they may be of a size that nobody asks for any more.
    let keptBytes = this.#unused.reduce((sum, { byteLength }) => sum + byteLength, 0);
    while (keptBytes > keptBytesMax) keptBytes -= this.#unused.shift()!.byteLength;
    this.#forgetting ??= setTimeout(() => this.#forget(), keptMs).unref();
    this.#forgetting.refresh();
  }

  #forget(): void {
    this.#forgetting = undefined;
    this.#unused = [];
  }
}
