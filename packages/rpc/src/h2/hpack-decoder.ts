/**
 * The HPACK decoder (RFC 7541). Indexed fields are returned without allocation. Any error is a
 * connection error of type COMPRESSION_ERROR, because the dynamic tables may have diverged.
 */
import { ErrorCode } from './frames.ts';
import { ConnectionError } from './h2-errors.ts';
import { HeaderField } from './header-field.ts';
import { decodeHuffman, huffmanDecodedBytesMax } from './hpack-huffman.ts';
import { staticEntryMax, staticTable } from './hpack-static.ts';
import { DynamicTable } from './hpack-table.ts';

/** Maximum size of the dynamic table: the default SETTINGS_HEADER_TABLE_SIZE. */
const headerTableBytes = 4_096;

/** Maximum number of continuation bytes in an integer. */
const integerBytesMax = 4;

/** A decoded header block. */
export interface DecodedBlock {
  /** The fields in order, truncated at the size limit. */
  readonly fields: HeaderField[];
  /** Whether the header list exceeded the size limit. */
  readonly tooLarge: boolean;
}

export class HpackDecoder {
  readonly table: DynamicTable = new DynamicTable(headerTableBytes);
  /** Whether the last block referred to an entry of the dynamic table. */
  usedDynamicTable = false;
  private readonly listBytesMax: number;
  private bytes: Buffer = Buffer.alloc(0);
  private at = 0;
  private end = 0;

  /**
   * `listBytesMax` is SETTINGS_MAX_HEADER_LIST_SIZE. Fields beyond it are decoded to keep the table
   * in sync, then discarded.
   */
  constructor(listBytesMax: number) {
    this.listBytesMax = listBytesMax;
  }

  /** Decodes the block in [start, end) of `bytes`. Throws ConnectionError. */
  decode(bytes: Buffer, start: number, end: number): DecodedBlock {
    this.bytes = bytes;
    this.at = start;
    this.end = end;
    this.usedDynamicTable = false;
    this.sizeUpdates();
    const fields: HeaderField[] = [];
    let listBytes = 0;
    while (this.at < this.end) {
      const field = this.field();
      listBytes += field.sizeBytes;
      if (listBytes <= this.listBytesMax) fields.push(field);
    }
    return { fields, tooLarge: listBytes > this.listBytesMax };
  }

  /** Reads up to two table size updates, which must precede all fields (RFC 7541, 4.2). */
  private sizeUpdates(): void {
    let count = 0;
    while (this.at < this.end && (this.bytes[this.at]! & 0xe0) === 0x20) {
      if (++count > 2) throw corrupt('too many table size updates');
      const sizeBytes = this.integer(0x1f);
      if (sizeBytes > headerTableBytes) throw corrupt('table size above the limit');
      this.table.resize(sizeBytes);
    }
  }

  private field(): HeaderField {
    const first = this.bytes[this.at]!;
    if ((first & 0x80) !== 0) return this.indexed(this.integer(0x7f));
    if ((first & 0x40) !== 0) {
      const field = this.literal(this.integer(0x3f));
      this.table.add(field);
      return field;
    }
    if ((first & 0x20) !== 0) throw corrupt('table size update after a field');
    return this.literal(this.integer(0x0f));
  }

  private indexed(index: number): HeaderField {
    if (index <= staticEntryMax) {
      if (index === 0) throw corrupt('index zero');
      return staticTable[index]!;
    }
    this.usedDynamicTable = true;
    const field = this.table.get(index - staticEntryMax - 1);
    if (field === undefined) throw corrupt('index out of range');
    return field;
  }

  private literal(nameIndex: number): HeaderField {
    const name = nameIndex === 0 ? this.string() : this.indexed(nameIndex).name;
    return new HeaderField(name, this.string());
  }

  /** Reads an integer whose prefix bits are selected by `mask` (RFC 7541, 5.1). */
  private integer(mask: number): number {
    let value = this.next() & mask;
    if (value < mask) return value;
    for (let i = 0; i < integerBytesMax; i++) {
      const byte = this.next();
      value += (byte & 0x7f) << (7 * i);
      if ((byte & 0x80) === 0) return value;
    }
    throw corrupt('integer too long');
  }

  private string(): string {
    if (this.at >= this.end) throw corrupt('truncated header block');
    const isHuffman = (this.bytes[this.at]! & 0x80) !== 0;
    const length = this.integer(0x7f);
    const start = this.at;
    if (length > this.end - start) throw corrupt('string length exceeds the header block');
    this.at = start + length;
    if (!isHuffman) return this.bytes.toString('latin1', start, this.at);
    const into = scratchFor(length);
    const decodedBytes = decodeHuffman(this.bytes, start, this.at, into);
    if (decodedBytes === -1) throw corrupt('invalid huffman code');
    return into.toString('latin1', 0, decodedBytes);
  }

  private next(): number {
    if (this.at >= this.end) throw corrupt('truncated header block');
    return this.bytes[this.at++]!;
  }
}

/** Scratch space for Huffman decoding. Longer strings get their own buffer. */
const scratch: Buffer = Buffer.allocUnsafeSlow(8 * 1024);

function scratchFor(encodedBytes: number): Buffer {
  const needed = huffmanDecodedBytesMax(encodedBytes);
  return needed <= scratch.length ? scratch : Buffer.allocUnsafeSlow(needed);
}

function corrupt(reason: string): ConnectionError {
  return new ConnectionError(ErrorCode.compressionError, `hpack: ${reason}`);
}
