/** The change files of a shared directory, on a disk that sometimes rejects them. */
import type { Random } from '@quorate/base';
import type { ChangeFile, ChangeFileReader } from '@quorate/server';

export class SimChangeFiles {
  readonly #random: Random;
  /** The contents of the files that have a path. */
  readonly #files = new Map<string, { bytes: Buffer }>();
  #count = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  create(): ChangeFile {
    if (this.#fails(10)) throw new Error('no space left on device');
    const name = String(++this.#count);
    const file = { bytes: Buffer.alloc(0) };
    this.#files.set(name, file);
    return {
      name,
      exists: () => this.#files.has(name),
      append: (bytes) => {
        const sizeBytes = this.#fails(100) ? this.#random.below(bytes.length) : bytes.length;
        file.bytes = Buffer.concat([file.bytes, bytes.subarray(0, sizeBytes)]);
        if (sizeBytes < bytes.length) throw new Error('no space left on device');
      },
      revoke: () => void this.#files.delete(name),
    };
  }

  open(name: string): ChangeFileReader | undefined {
    const file = this.#files.get(name);
    if (file === undefined) return undefined;
    return {
      sizeBytes: () => (this.#files.has(name) ? file.bytes.length : 0),
      read: (target, position) => file.bytes.copy(target, 0, position) === target.length,
      close: () => {},
    };
  }

  /** Deletes the files, as each attempt to lock the directory does. */
  remove(): void {
    this.#files.clear();
  }

  #fails(oneIn: number): boolean {
    return this.#random.below(oneIn) === 0;
  }
}
