/**
 * Validates all input of `load`, and keeps a private copy of it. What is written is therefore what was
 * checked, even if the input is a pipe or a file that changes.
 */
import { randomUUID } from 'node:crypto';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isStoredSchema } from '@quorate/recipes/collection/tool-writes';
import { fromBytes } from '../text/bytes.ts';
import { type Entry, endLine, type Line, LineError, parseLine } from './format.ts';
import { type TextLine, textLines } from './text-lines.ts';

export interface NumberedEntry extends Entry {
  readonly lineNumber: number;
}

export interface InputSummary {
  readonly count: number;
  readonly lowestKey: Buffer;
  readonly highestKey: Buffer;
  /** The entry with the highest `requestBytesOf`. */
  readonly largest: NumberedEntry;
  /** The entries that hold the schema of a collection, which is needed before its records. */
  readonly schemas: Entry[];
}

export interface CheckedInput {
  /** Undefined for a dump without keys. */
  readonly summary: InputSummary | undefined;
  /** Reads the entries again. Their keys are distinct, and those with the same `lease` have the same `ttl`. */
  entries(): AsyncGenerator<NumberedEntry>;
}

export interface CheckOptions {
  readonly lineBytesMax: number;
  readonly requestBytesOf: (entry: Entry) => number;
  readonly onProgress: (count: number) => void;
}

const chunkBytes = 64 * 1024;

/** Checks `source`, which it starts to read only when it is ready, and then runs `body`. Throws LineError. */
export async function withCheckedInput<T>(
  source: () => AsyncIterable<Uint8Array>,
  options: CheckOptions,
  body: (input: CheckedInput) => Promise<T>,
): Promise<T> {
  const { lineBytesMax } = options;
  const path = join(tmpdir(), `kvctl-load-${randomUUID()}`);
  const copy = await open(path, 'wx+', 0o600).catch(failCopy);
  try {
    // Without a name, the copy cannot outlive the process, even after SIGKILL.
    await unlink(path);
    const entries = (): AsyncGenerator<NumberedEntry> => entriesOf(chunksOf(copy), lineBytesMax);
    const summary = await check(entriesOf(copying(source(), copy), lineBytesMax), entries, options);
    return await body({ summary, entries });
  } finally {
    await copy.close();
  }
}

function failCopy(cause: Error): never {
  const advice = 'set TMPDIR to a writable directory with enough free space';
  throw new Error(`cannot copy the input to ${tmpdir()} (${cause.message}); ${advice}`, { cause });
}

async function* copying(source: AsyncIterable<Uint8Array>, copy: FileHandle): AsyncGenerator<Uint8Array> {
  for await (const chunk of source) {
    await copy.appendFile(chunk).catch(failCopy);
    yield chunk;
  }
}

async function* chunksOf(file: FileHandle): AsyncGenerator<Uint8Array> {
  for (let position = 0; ; ) {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(chunkBytes), 0, chunkBytes, position);
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

/** Parses the lines, and checks that every dump that starts also ends. */
async function* entriesOf(chunks: AsyncIterable<Uint8Array>, lineBytesMax: number): AsyncGenerator<NumberedEntry> {
  let startNumber: number | undefined;
  let lastNumber = 0;
  const checkEnded = (): void => {
    if (startNumber === undefined) return;
    const problem = `the dump that starts on line ${startNumber} is truncated: ${endLine} must follow this line`;
    throw new LineError(lastNumber, `${problem}; dump again, or add that line to load only this part`);
  };
  for await (const lines of textLines(chunks, lineBytesMax)) {
    for (const textLine of lines) {
      const line = parseNumbered(textLine);
      if (line.is === 'entry') yield { ...line.entry, lineNumber: textLine.number };
      if (line.is === 'header') checkEnded();
      if (line.is !== 'entry') startNumber = line.is === 'header' ? textLine.number : undefined;
      lastNumber = textLine.number;
    }
  }
  // In a pipeline, this is the only sign that `dump` failed before its first line.
  if (lastNumber === 0) throw new LineError(1, 'the input is empty');
  checkEnded();
}

function parseNumbered({ number, text }: TextLine): Line {
  try {
    return parseLine(text);
  } catch (error) {
    throw new LineError(number, (error as Error).message);
  }
}

async function check(
  entries: AsyncIterable<NumberedEntry>,
  reread: () => AsyncIterable<NumberedEntry>,
  { requestBytesOf, onProgress }: CheckOptions,
): Promise<InputSummary | undefined> {
  let summary: { -readonly [Field in keyof InputSummary]: InputSummary[Field] } | undefined;
  let largestBytes = 0;
  const leases = new Map<string, Pick<NumberedEntry, 'ttl' | 'lineNumber'>>();
  // Only a key that is out of order can repeat an earlier one, so sorted input needs no memory here.
  const unsortedLines = new Map<string, number>();
  for await (const entry of entries) {
    const { key, ttl, lease, lineNumber } = entry;
    if (lease !== undefined) {
      const first = leases.get(lease);
      if (first === undefined) leases.set(lease, { ttl, lineNumber });
      else if (first.ttl !== ttl) {
        const problem = `"ttl" is ${ttl}, but line ${first.lineNumber} has ${first.ttl} for the same "lease"`;
        throw new LineError(lineNumber, `${problem}; change all of its lines, or remove "lease" from this one`);
      }
    }
    if (summary === undefined) summary = { count: 0, lowestKey: key, highestKey: key, largest: entry, schemas: [] };
    else if (key.compare(summary.highestKey) > 0) summary.highestKey = key;
    else unsortedLines.set(fromBytes(key), lineNumber);
    if (key.compare(summary.lowestKey) < 0) summary.lowestKey = key;
    if (isStoredSchema(fromBytes(key), entry.value)) summary.schemas.push(entry);
    const requestBytes = requestBytesOf(entry);
    if (requestBytes > largestBytes) [summary.largest, largestBytes] = [entry, requestBytes];
    onProgress(++summary.count);
  }
  if (unsortedLines.size === 0) return summary;
  for await (const { key, lineNumber } of reread()) {
    const lastNumber = unsortedLines.get(fromBytes(key)) ?? lineNumber;
    if (lastNumber !== lineNumber) throw new LineError(lastNumber, `the key is also on line ${lineNumber}; remove one`);
  }
  return summary;
}
