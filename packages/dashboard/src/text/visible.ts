/**
 * Splits text into printable runs and characters that need a visible marker: control characters,
 * bidirectional controls and invisible characters.
 */
import { type ByteString, toText } from './bytes.ts';

/** A run of printable text, or one character that needs a marker. */
export interface Piece {
  readonly text: string;
  /** The marker shown in place of the character, such as `U+202E` or `\x07`. */
  readonly mark?: string;
  /** The character's name, shown as a tooltip. */
  readonly title?: string;
}

/** Inclusive ranges of code points that are invisible or change how nearby text is displayed. */
const hiddenCodes: readonly (readonly [first: number, last: number])[] = [
  [0x00, 0x08],
  [0x0b, 0x1f],
  [0x7f, 0x9f],
  [0xad, 0xad],
  [0x34f, 0x34f],
  [0x61c, 0x61c],
  [0x115f, 0x1160],
  [0x17b4, 0x17b5],
  [0x180b, 0x180e],
  [0x200b, 0x200c],
  [0x200e, 0x200f],
  [0x2028, 0x202e],
  [0x2060, 0x206f],
  [0x3164, 0x3164],
  [0xfeff, 0xfeff],
  [0xffa0, 0xffa0],
  [0xfff9, 0xfffb],
  [0xe0000, 0xe0fff],
];
const hex = (code: number): string => code.toString(16).toUpperCase();
const hiddenClass = hiddenCodes.map(([first, last]) => `\\u{${hex(first)}}-\\u{${hex(last)}}`).join('');
/** Matches a zero-width joiner, except where it joins the parts of an emoji. */
const joiner = String.raw`(?<!\p{Extended_Pictographic}(?:\u{fe0f}|[\u{1f3fb}-\u{1f3ff}])?)\u{200d}`;
const hidden = new RegExp(`[${hiddenClass}]|${joiner}`, 'gu');
const hiddenInLine = new RegExp(`[\\t\\n${hiddenClass}]|${joiner}`, 'gu');

const names: Readonly<Record<string, string>> = {
  '\0': 'zero byte',
  '\t': 'tab',
  '\n': 'line feed',
  '\r': 'carriage return',
  '\x1b': 'escape',
  '\u200b': 'zero-width space',
  '\u200d': 'zero-width joiner',
  '\u200e': 'left-to-right mark',
  '\u200f': 'right-to-left mark',
  '\u061c': 'Arabic letter mark',
  '\u202a': 'left-to-right embedding',
  '\u202b': 'right-to-left embedding',
  '\u202c': 'pop directional formatting',
  '\u202d': 'left-to-right override',
  '\u202e': 'right-to-left override',
  '\u2066': 'left-to-right isolate',
  '\u2067': 'right-to-left isolate',
  '\u2068': 'first strong isolate',
  '\u2069': 'pop directional isolate',
  '\ufeff': 'byte order mark',
};
const short: Readonly<Record<string, string>> = { '\t': '\\t', '\n': '\\n', '\r': '\\r', '\0': '\\0' };

/** Splits text into pieces. With `isLine`, as for keys, newlines and tabs are marked too. */
export function piecesOf(text: string, isLine: boolean): readonly Piece[] {
  return split(text, isLine ? hiddenInLine : hidden, (found) => {
    const code = found.codePointAt(0)!;
    const mark =
      short[found] ?? (code < 0x100 ? `\\x${hex(code).padStart(2, '0')}` : `U+${hex(code).padStart(4, '0')}`);
    return { text: found, mark, title: names[found] ?? (code < 0xa0 ? 'control character' : 'invisible character') };
  });
}

/** Splits valid UTF-8 as text. In other data, it marks every byte that is not printable ASCII. */
export function piecesOfBytes(bytes: ByteString, isLine: boolean): readonly Piece[] {
  const text = toText(bytes);
  if (text !== undefined) return piecesOf(text, isLine);
  return split(bytes, /[^\x20-\x7e]/g, (found) => {
    const mark = `\\x${hex(found.charCodeAt(0)).padStart(2, '0')}`;
    return { text: found, mark, title: 'non-text byte' };
  });
}

/** Formats bytes as one line of plain text, for titles and messages. */
export function plain(bytes: ByteString): string {
  return joined(piecesOfBytes(bytes, true));
}

/** Like {@link plain}, for decoded text such as a name. */
export function marked(text: string): string {
  return joined(piecesOf(text, true));
}

/** Moves a position in text back if it is inside a surrogate pair. */
export function textBoundary(text: string, at: number): number {
  return /[\udc00-\udfff]/.test(text.charAt(at)) ? at - 1 : at;
}

/** Moves a position in bytes back if it is inside a UTF-8 character. */
export function byteBoundary(bytes: ByteString, at: number): number {
  const start = [at, at - 1, at - 2, at - 3].find((i) => !/[\x80-\xbf]/.test(bytes.charAt(i)));
  return start ?? at;
}

function joined(pieces: readonly Piece[]): string {
  return pieces.map(({ text, mark }) => mark ?? text).join('');
}

function split(text: string, pattern: RegExp, describe: (found: string) => Piece): readonly Piece[] {
  const pieces: Piece[] = [];
  let at = 0;
  for (const { 0: found, index } of text.matchAll(pattern)) {
    if (index > at) pieces.push({ text: text.slice(at, index) });
    pieces.push(describe(found));
    at = index + found.length;
  }
  if (at < text.length) pieces.push({ text: text.slice(at) });
  return pieces;
}
