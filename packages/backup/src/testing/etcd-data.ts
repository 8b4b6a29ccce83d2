/** Writes WALs and snapshot files in etcd's format, for tests. */
import { type Disk, joinPath } from '@quorate/base';
import { crc32c } from '@quorate/wal';

/** Protobuf fields, each a varint or bytes. */
type Fields = readonly (readonly [field: number, value: number | bigint | Buffer])[];

export interface LoggedEntry {
  readonly index: number;
  readonly term?: number;
  readonly type?: number;
  readonly data?: Buffer;
}

/** Encodes a protobuf message. */
export function message(fields: Fields): Buffer {
  return Buffer.concat(
    fields.flatMap(([field, value]) =>
      Buffer.isBuffer(value)
        ? [varint(field * 8 + 2), varint(value.length), value]
        : [varint(field * 8), varint(value)],
    ),
  );
}

/** Types of {@link memberChange}. */
export const change = { add: 0, remove: 1, update: 2, addLearner: 3 } as const;

/** Encodes the data of a configuration change entry, with the member's JSON as its context. */
export function memberChange(type: number, id: bigint, member: object = {}): Buffer {
  return message([
    // An ID that a JavaScript number cannot represent exactly.
    [1, 0x7fff_ffff_ffff_ffffn],
    [2, type],
    [3, id],
    [4, Buffer.from(JSON.stringify(member))],
  ]);
}

/** Builds an etcd snapshot file with the raft configuration at `index`. */
export function snapshotFile(
  index: number,
  { voters, learners = [] }: { readonly voters: readonly bigint[]; readonly learners?: readonly bigint[] },
): { readonly name: string; readonly bytes: Buffer } {
  const listed = (field: number, ids: readonly bigint[]): Fields => ids.map((id) => [field, id]);
  const configuration = message([...listed(1, voters), ...listed(2, learners)]);
  const metadata = message([
    [1, configuration],
    [2, index],
    [3, 1],
  ]);
  const snapshot = message([
    [1, Buffer.from('{}')],
    [2, metadata],
  ]);
  const bytes = message([
    [1, crc32c(snapshot, 0) >>> 0],
    [2, snapshot],
  ]);
  return { name: `${hex(1)}-${hex(index)}.snap`, bytes };
}

const hex = (value: number): string => value.toString(16).padStart(16, '0');

/** Builds the segments of a WAL in memory. */
export class EtcdLogFiles {
  readonly #files: { readonly firstIndex: number; bytes: Buffer }[] = [];
  #crc = 0;

  constructor(memberId = 7n, firstIndex = 0) {
    this.#memberId = memberId;
    this.cut(firstIndex);
  }

  readonly #memberId: bigint;

  /** Starts a new segment for the entries from `firstIndex` on. */
  cut(firstIndex: number): void {
    this.#files.push({ firstIndex, bytes: Buffer.alloc(0) });
    this.#append(
      message([
        [1, 4],
        [2, this.#crc],
      ]),
    );
    this.#record(
      1,
      message([
        [1, this.#memberId],
        [2, 9n],
      ]),
    );
  }

  entry({ index, term = 1, type = 0, data = Buffer.alloc(0) }: LoggedEntry): void {
    this.#record(
      2,
      message([
        [1, type],
        [2, term],
        [3, index],
        [4, data],
      ]),
    );
  }

  commit(index: number): void {
    this.#record(
      3,
      message([
        [1, 1],
        [2, 7],
        [3, index],
      ]),
    );
  }

  snapshot(index: number): void {
    this.#record(
      5,
      message([
        [1, index],
        [2, 1],
      ]),
    );
  }

  /** The last segment, without its preallocated space. */
  get lastBytes(): Buffer {
    return this.#files.at(-1)!.bytes;
  }

  set lastBytes(bytes: Buffer) {
    this.#files.at(-1)!.bytes = bytes;
  }

  /** Writes the segments, each followed by preallocated space. */
  async write(disk: Disk, directory: string): Promise<void> {
    for (const [i, { firstIndex, bytes }] of this.#files.entries()) {
      const file = await disk.create(joinPath(directory, `${hex(i)}-${hex(firstIndex)}.wal`));
      await file.write(0, Buffer.concat([bytes, Buffer.alloc(4_096)]));
      await file.close();
    }
  }

  #record(type: number, data: Buffer): void {
    this.#crc = crc32c(data, this.#crc) >>> 0;
    this.#append(
      message([
        [1, type],
        [2, this.#crc],
        [3, data],
      ]),
    );
  }

  #append(record: Buffer): void {
    const padding = (8 - (record.length % 8)) % 8;
    const length = Buffer.alloc(8);
    length.writeUIntLE(record.length, 0, 6);
    if (padding > 0) length[7] = 0x80 | padding;
    this.lastBytes = Buffer.concat([this.lastBytes, length, record, Buffer.alloc(padding)]);
  }
}

function varint(value: number | bigint): Buffer {
  const bytes: number[] = [];
  let rest = BigInt(value);
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return Buffer.from([...bytes, Number(rest)]);
}
