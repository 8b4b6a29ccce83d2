/** Writes to the part of an lmdb file that follows its last committed page, where a failed commit leaves its pages. */
import { close, constants, fstat, ftruncate, openSync, write } from 'node:fs';
import { promisify } from 'node:util';

const probeBytes = 4096;

export class FileTail {
  readonly #descriptor: number;

  /** Opens the file immediately, because a defragmentation renames it later. */
  constructor(path: string) {
    this.#descriptor = openSync(path, constants.O_WRONLY);
  }

  /** Continues a short write by appending zeros, and so rejects with its cause if that persists. */
  async extend(): Promise<void> {
    const { size } = await promisify(fstat)(this.#descriptor);
    await promisify(write)(this.#descriptor, Buffer.alloc(probeBytes), 0, probeBytes, size);
  }

  /** Releases the space beyond `sizeBytes`. No commit may be running. */
  async trim(sizeBytes: number): Promise<void> {
    const { size } = await promisify(fstat)(this.#descriptor);
    if (size > sizeBytes) await promisify(ftruncate)(this.#descriptor, sizeBytes);
  }

  close(): Promise<void> {
    return promisify(close)(this.#descriptor);
  }
}
