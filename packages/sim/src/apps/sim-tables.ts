/** What the kernel gives direct readers: the shared memory of key tables, and the store's file. */
import { buckets } from '@quorate/backend';
import type { Random } from '@quorate/base';
import { hasValidChecksum, rowKey } from '@quorate/mvcc';
import type { MappedTable, RowFile, SharedMemory, TableSource } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import type { SimMember } from '../cluster/sim-member.ts';

export class SimTables implements TableSource {
  readonly checksum: TableSource['checksum'] = crc32c;
  readonly #random: Random;
  readonly #host: SimMember;
  readonly #memories = new Map<string, Omit<MappedTable, 'unmap'>>();
  #count = 0;
  #ownerCount = 0;

  constructor(random: Random, host: SimMember) {
    this.#random = random;
    this.#host = host;
  }

  /** Deletes the last owner's socket, as the next one does. Its memory stays as it was. */
  changeOwner(): void {
    this.#ownerCount++;
    this.#memories.clear();
  }

  share(sizeBytes: number): SharedMemory {
    if (this.#fails(10)) throw new Error('no space left on device');
    const [address, owner, buffer] = [String(++this.#count), this.#ownerCount, new ArrayBuffer(sizeBytes)];
    this.#memories.set(address, { buffer, hasSameOwner: () => owner === this.#ownerCount });
    return { buffer, address, send: () => {}, free: () => void this.#memories.delete(address) };
  }

  async map(address: string, renew: () => Promise<unknown>): Promise<MappedTable | undefined> {
    const memory = this.#memories.get(address);
    await renew().catch(() => {});
    return memory === undefined || this.#fails(10) ? undefined : { ...memory, unmap: () => {} };
  }

  /** The file lacks some rows, and keeps those that were read after its store has closed. */
  async openRows(): Promise<RowFile | undefined> {
    const current = () => (this.#host.running?.isServing === true ? this.#host.running.state.backend : undefined);
    const backend = current();
    if (backend === undefined || this.#fails(5)) return undefined;
    const rows = new Map<string, Buffer>();
    const read: RowFile['read'] = (main, sub) => {
      const key = rowKey(main, sub, false);
      const value = backend !== current() || rows.has(key) ? undefined : backend.get(buckets.key, key);
      if (value !== undefined && hasValidChecksum({ key, value }, crc32c) && !this.#fails(3)) rows.set(key, value);
      return rows.get(key);
    };
    return { read, isReplaced: () => backend !== current(), close: () => rows.clear() };
  }

  #fails(oneIn: number): boolean {
    return this.#random.below(oneIn) === 0;
  }
}
