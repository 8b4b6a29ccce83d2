/** Splits a stream of bytes into numbered lines of text, without holding all of it in memory. */
import { decodeText, markedEncoding } from '@quorate/base';
import { LineError } from './format.ts';

export interface TextLine {
  /** Starts at 1, and counts blank lines too. */
  readonly number: number;
  /** Has no surrounding whitespace, and is not empty. */
  readonly text: string;
}

interface Encoding {
  readonly mark: Buffer;
  readonly newline: Buffer;
  readonly unitBytes: number;
}

const encodings = {
  'utf-8': { mark: Buffer.of(0xef, 0xbb, 0xbf), newline: Buffer.of(0x0a), unitBytes: 1 },
  'utf-16le': { mark: Buffer.of(0xff, 0xfe), newline: Buffer.of(0x0a, 0), unitBytes: 2 },
  'utf-16be': { mark: Buffer.of(0xfe, 0xff), newline: Buffer.of(0, 0x0a), unitBytes: 2 },
} as const satisfies Record<string, Encoding>;

/** Snapshots and archives have a zero byte within this many bytes. */
const headerBytes = 64;

/** Yields the lines that each chunk completes. Accepts what `decodeText` does. Throws LineError. */
export async function* textLines(chunks: AsyncIterable<Uint8Array>, lineBytesMax: number): AsyncGenerator<TextLine[]> {
  let encoding: Encoding | undefined;
  let pending: Uint8Array[] = [];
  let pendingBytes = 0;
  let nextNumber = 1;
  const decode = (block: Buffer): TextLine[] => {
    const texts = decodeBlock(block, encoding ?? encodings['utf-8'], nextNumber).split('\n');
    const lines = texts.map((text, i) => ({ number: nextNumber + i, text: text.trim() }));
    nextNumber += texts.length - 1;
    return lines.filter(({ text }) => text !== '');
  };
  for await (const chunk of chunks) {
    // In UTF-16, a newline can span two chunks.
    const mayEndLine = chunk.includes(0x0a) || pending.at(-1)?.at(-1) === 0x0a;
    pending.push(chunk);
    pendingBytes += chunk.length;
    if (pendingBytes < 2) continue;
    encoding ??= encodingOf(Buffer.concat(pending));
    // Joining the chunks of an unfinished line would take quadratic time, and twice the memory.
    if (mayEndLine) {
      const rest = Buffer.concat(pending);
      const end = lineEnds(rest, encoding).at(-1) ?? 0;
      if (end > 0) yield decode(rest.subarray(0, end));
      pending = [rest.subarray(end)];
      pendingBytes = rest.length - end;
    }
    if (pendingBytes > lineBytesMax * encoding.unitBytes) {
      const advice = 'put one JSON object on each line, or raise --max-request-bytes for a larger value';
      throw new LineError(nextNumber, `the line is longer than ${lineBytesMax} bytes; ${advice}`);
    }
  }
  yield decode(Buffer.concat(pending));
}

function encodingOf(start: Buffer): Encoding {
  const marked = markedEncoding(start);
  if (marked === undefined && start.subarray(0, headerBytes).includes(0)) {
    const advice = 'use kvctl snapshot restore for a snapshot, unpack an archive, or save text as UTF-8';
    throw new LineError(1, `the input is binary, or UTF-16 without a byte order mark; ${advice}`);
  }
  return encodings[marked ?? 'utf-8'];
}

/** Returns the offset after each newline. */
function lineEnds(bytes: Buffer, { newline, unitBytes }: Encoding): number[] {
  const ends: number[] = [];
  for (let at = bytes.indexOf(newline); at >= 0; at = bytes.indexOf(newline, at + 1)) {
    if (at % unitBytes === 0) ends.push(at + unitBytes);
  }
  return ends;
}

function decodeBlock(block: Buffer, encoding: Encoding, firstNumber: number): string {
  try {
    return decodeText(Buffer.concat([encoding.mark, block]));
  } catch (error) {
    // Decoding each line alone finds the invalid one.
    const ends = lineEnds(block, encoding).filter((end) => end < block.length);
    for (const [i, end] of ends.entries())
      decodeBlock(block.subarray(ends[i - 1] ?? 0, end), encoding, firstNumber + i);
    throw new LineError(firstNumber + ends.length, (error as Error).message);
  }
}
