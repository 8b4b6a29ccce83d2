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
    pending.push(chunk);
    pendingBytes += chunk.length;
    // Joining the chunks of a long line each time would take quadratic time.
    if (pendingBytes < 2 || (encoding && !chunk.includes(0x0a) && pendingBytes <= lineBytesMax * encoding.unitBytes))
      continue;
    const rest = Buffer.concat(pending);
    encoding ??= encodings[markedEncoding(rest) ?? 'utf-8'];
    const end = lineEnds(rest, encoding).at(-1) ?? 0;
    if (end > 0) yield decode(rest.subarray(0, end));
    pending = [rest.subarray(end)];
    pendingBytes = rest.length - end;
    if (pendingBytes > lineBytesMax * encoding.unitBytes) {
      throw new LineError(nextNumber, `the line is longer than ${lineBytesMax} bytes; raise --max-request-bytes`);
    }
  }
  yield decode(Buffer.concat(pending));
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
