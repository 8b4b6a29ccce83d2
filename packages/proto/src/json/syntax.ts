/**
 * Validates JSON syntax with the same checks and error messages as Go's encoding/json, which etcd's
 * gateway uses. Validated text can be parsed without further checks.
 */
import { JsonError } from './json-error.ts';

const quote = 0x22;
const backslash = 0x5c;
const space = 0x20;

/**
 * Returns the end offset of the value at `start`, skipping leading whitespace. Throws JsonError if
 * the value is malformed or incomplete.
 */
export function endOfValue(text: string, start: number): number {
  let pos = skipSpace(text, start);
  /** Stack of open brackets. */
  const open: string[] = [];
  for (;;) {
    const first = text[pos];
    if (first === '{' || first === '[') {
      const next = skipSpace(text, pos + 1);
      if (text[next] !== closing(first)) {
        open.push(first);
        pos = first === '{' ? endOfKey(text, next) : next;
        continue;
      }
      pos = next + 1;
    } else {
      pos = endOfScalar(text, pos);
    }
    pos = closeFinished(text, pos, open);
    if (open.length === 0) return pos;
  }
}

/** Returns the offset of the first non-whitespace character at or after `pos`. */
export function skipSpace(text: string, pos: number): number {
  let at = pos;
  while (at < text.length && isSpace(text.charCodeAt(at))) at++;
  return at;
}

export function isSpace(code: number): boolean {
  return code === space || (code >= 0x09 && code <= 0x0d && code !== 0x0b && code !== 0x0c);
}

/**
 * Closes the objects and arrays that end after a value. Returns the offset of the next value, or
 * the end offset if no brackets remain open.
 */
function closeFinished(text: string, end: number, open: string[]): number {
  let pos = end;
  for (let bracket = open.at(-1); bracket !== undefined; bracket = open.at(-1)) {
    pos = skipSpace(text, pos);
    if (text[pos] === ',') {
      const next = skipSpace(text, pos + 1);
      return bracket === '{' ? endOfKey(text, next) : next;
    }
    if (text[pos] !== closing(bracket)) {
      throw unexpected(text, pos, bracket === '{' ? 'after object key:value pair' : 'after array element');
    }
    open.pop();
    pos++;
  }
  return pos;
}

function closing(bracket: string): string {
  return bracket === '{' ? '}' : ']';
}

/** Returns the offset after `"key":` and any following whitespace. */
function endOfKey(text: string, pos: number): number {
  if (text[pos] !== '"') throw unexpected(text, pos, 'looking for beginning of object key string');
  const colon = skipSpace(text, endOfString(text, pos));
  if (text[colon] !== ':') throw unexpected(text, colon, 'after object key');
  return skipSpace(text, colon + 1);
}

function endOfScalar(text: string, pos: number): number {
  const first = text[pos];
  switch (first) {
    case '"':
      return endOfString(text, pos);
    case 't':
      return endOfWord(text, pos, 'true');
    case 'f':
      return endOfWord(text, pos, 'false');
    case 'n':
      return endOfWord(text, pos, 'null');
    default:
      if (first === '-' || isDigit(text, pos)) return endOfNumber(text, pos);
      throw unexpected(text, pos, 'looking for beginning of value');
  }
}

function endOfWord(text: string, pos: number, word: string): number {
  for (const [i, letter] of [...word].entries()) {
    if (text[pos + i] !== letter) throw unexpected(text, pos + i, `in literal ${word} (expecting '${letter}')`);
  }
  return pos + word.length;
}

function endOfString(text: string, pos: number): number {
  let at = pos + 1;
  while (at < text.length) {
    const code = text.charCodeAt(at);
    if (code === quote) return at + 1;
    if (code < space) throw unexpected(text, at, 'in string literal');
    at = code === backslash ? endOfEscape(text, at + 1) : at + 1;
  }
  throw unexpected(text, at, '');
}

function endOfEscape(text: string, pos: number): number {
  const letter = text[pos];
  if (letter === undefined || !'"\\/bfnrtu'.includes(letter)) throw unexpected(text, pos, 'in string escape code');
  if (letter !== 'u') return pos + 1;
  for (let at = pos + 1; at < pos + 5; at++) {
    if (!/[\da-fA-F]/.test(text[at] ?? '')) throw unexpected(text, at, 'in \\u hexadecimal character escape');
  }
  return pos + 5;
}

function endOfNumber(text: string, pos: number): number {
  const first = text[pos] === '-' ? pos + 1 : pos;
  // Only a fraction or an exponent may follow a leading zero.
  let end = text[first] === '0' ? first + 1 : endOfDigits(text, first, 'in numeric literal');
  if (text[end] === '.') end = endOfDigits(text, end + 1, 'after decimal point in numeric literal');
  if (text[end] !== 'e' && text[end] !== 'E') return end;
  const hasSign = text[end + 1] === '+' || text[end + 1] === '-';
  return endOfDigits(text, hasSign ? end + 2 : end + 1, 'in exponent of numeric literal');
}

function endOfDigits(text: string, pos: number, context: string): number {
  if (!isDigit(text, pos)) throw unexpected(text, pos, context);
  let at = pos + 1;
  while (isDigit(text, at)) at++;
  return at;
}

function isDigit(text: string, pos: number): boolean {
  const code = text.charCodeAt(pos);
  return code >= 0x30 && code <= 0x39;
}

function unexpected(text: string, pos: number, context: string): JsonError {
  const found = text.codePointAt(pos);
  if (found === undefined) return new JsonError('unexpected EOF');
  const quoted =
    found === 0x27 ? "\\'" : found === 0x22 ? '"' : JSON.stringify(String.fromCodePoint(found)).slice(1, -1);
  const asGo = quoted.replace(/^\\u00/, '\\x');
  return new JsonError(`invalid character '${asGo}' ${context}`);
}
