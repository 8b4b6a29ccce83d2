/**
 * Parses JSON with `JSON.parse`, after one linear pass that saves what it would lose: the digits of
 * long numbers, and repeated names. The pass also counts the items before they take memory.
 */
import { KvError } from '../errors.ts';
import { JsonError } from './json-error.ts';

/** A parsed JSON value. */
export interface ExactJson {
  /** A name that occurs again in its object also appears with {@link repeatedMark} appended. */
  readonly value: unknown;
  /** Returns the text of a number in `value`, which may be only a placeholder. */
  textOf(number: number): string;
}

export const repeatedMark = '\0';

/** A JSON number. The groups are its sign, integer part, fraction and exponent. */
export const numberSyntax: RegExp = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;

/** Each distinct name takes about as much memory as an item. A request has a few dozen. */
const distinctNamesMax = 1_000;

const shortInteger = /^-?\d{1,15}$/;
const numberCharacters = /[-+.\deE]*/y;

/**
 * Parses `text` up to the end of its first object. Throws JsonError, or KvError tooManyOps if it has
 * more than `itemsMax` nested objects and array elements.
 */
export function parseExactly(text: string, itemsMax: number): ExactJson {
  const { marked, numbers } = mark(text, itemsMax);
  return { value: parse(marked, text), textOf: (number) => numbers[number - 0.5] ?? String(number) };
}

/**
 * Replaces each number other than a short integer with `i.5`, where `i` is its index in `numbers`.
 * Unlike a quoted number, that cannot be mistaken for a string. Valid JSON stays valid, invalid JSON
 * stays invalid, and string values are never changed.
 */
function mark(text: string, itemsMax: number): { marked: string; numbers: string[] } {
  const numbers: string[] = [];
  const pieces: string[] = [];
  let copied = 0;
  const replace = (start: number, end: number, replacement: string): void => {
    pieces.push(text.slice(copied, start), replacement);
    copied = end;
  };
  /** The names of each open object, and undefined for each open array. */
  const open: (Set<string> | undefined)[] = [];
  const allNames = new Set<string>();
  let itemCount = 0;
  let startsEntry = false;
  let end = 0;
  while (end < text.length) {
    const start = end++;
    const char = text[start]!;
    if (char <= ' ') continue;
    const names = open.at(-1);
    const isItem = names === undefined ? startsEntry && char !== ']' : char === '{';
    if (isItem) itemCount++;
    // A replacement takes as much memory as an item.
    if (itemCount > itemsMax || pieces.length > 2 * itemsMax) throw new KvError('tooManyOps');
    if (char === '"') {
      end = endOfString(text, start);
      if (names !== undefined && startsEntry && isRepeated(names, allNames, text.slice(start, end)))
        replace(end - 1, end - 1, '\\u0000');
    } else if (char === '{' || char === '[') {
      open.push(char === '{' ? new Set() : undefined);
    } else if (char === '}' || char === ']') {
      open.pop();
      if (open.length === 0) break;
    } else if (char === '-' || (char >= '0' && char <= '9')) {
      numberCharacters.lastIndex = start;
      const number = numberCharacters.exec(text)![0];
      end = start + number.length;
      if (!shortInteger.test(number) && numberSyntax.test(number)) replace(start, end, `${numbers.push(number) - 1}.5`);
    }
    startsEntry = char === '{' || char === '[' || char === ',';
  }
  return { marked: pieces.join('') + text.slice(copied, end), numbers };
}

/** Returns the offset after the string that begins at `start`. */
function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at !== -1; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text[at - backslashes - 1] === '\\') backslashes++;
    if (backslashes % 2 === 0) return at + 1;
  }
  throw new JsonError('Unterminated string in JSON');
}

/** Records a name, and returns true if it was already among the `names` of its object. */
function isRepeated(names: Set<string>, allNames: Set<string>, quoted: string): boolean {
  const name = quoted.includes('\\') ? (parse(quoted) as string) : quoted.slice(1, -1);
  if (allNames.add(name).size > distinctNamesMax)
    throw new JsonError(`the request has more than ${distinctNamesMax} different field names`);
  const { size } = names;
  return names.add(name).size === size;
}

/** Errors describe `original`, which is what the client sent. */
function parse(text: string, original: string = text): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (text !== original) parse(original);
    // The rest of the message can quote the text around the mistake, which may be a password.
    const position = / at position \d+/.exec((error as SyntaxError).message)?.[0] ?? '';
    throw new JsonError(`the request is not valid JSON${position}`);
  }
}
