/**
 * kvctl represents text as byte strings, with one character per byte. Keys and values need not be
 * valid UTF-8, and this lets them pass unchanged through arguments, transactions and messages.
 */
import { isUtf8 } from 'node:buffer';
import { escapeControls } from '@quorate/base';

/** A string in which each character is one byte, from 0 to 255. */
export type ByteString = string;

/** Encodes JavaScript text as a UTF-8 byte string. */
export function fromText(text: string): ByteString {
  return Buffer.from(text).toString('latin1');
}

/**
 * Like {@link fromText}, but escapes control characters. Output that must match etcdctl's does not
 * use it.
 */
export function printable(text: string): ByteString {
  return fromText(escapeControls(text));
}

/** Matches what may be a multibyte UTF-8 character, or else a byte other than printable ASCII, tab and newline. */
const unusual = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^\t\n -~]/g;

/**
 * Escapes control characters other than tab and newline, which cannot hide or overwrite text. Also
 * escapes bytes that are not UTF-8, because some terminals treat them as C1 controls.
 */
export function escapeForTerminal(text: ByteString): ByteString {
  return text.replace(unusual, (part) => {
    const bytes = toBytes(part);
    return isUtf8(bytes) ? printable(bytes.toString()) : hexEscape(bytes);
  });
}

export function fromBytes(bytes: Uint8Array): ByteString {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1');
}

export function toBytes(text: ByteString): Buffer {
  return Buffer.from(text, 'latin1');
}

/** Decodes a byte string as UTF-8. Invalid bytes become U+FFFD. */
export function toText(text: ByteString): string {
  return toBytes(text).toString();
}

/**
 * Pattern for one UTF-8 encoded whitespace character other than a newline, as Go defines
 * whitespace. Examples copied from web pages often contain non-ASCII spaces.
 */
export const whiteSpace: string = String.raw`(?:[\t\v\f\r ]|\xc2[\x85\xa0]|\xe1\x9a\x80|\xe2\x80[\x80-\x8a\xa8\xa9\xaf]|\xe2\x81\x9f|\xe3\x80\x80)`;

const atEnds = new RegExp(`^(?:\\n|${whiteSpace})+|(?:\\n|${whiteSpace})+$`, 'g');

/**
 * Trims whitespace from both ends. String.trim would also strip bytes from multibyte characters.
 */
export function trimSpace(text: ByteString): ByteString {
  return text.replace(atEnds, '');
}

/** Formats bytes for `--hex`, as in `\x66\x6f\x6f`. */
export function hexEscape(bytes: Uint8Array): ByteString {
  let text = '';
  for (const byte of bytes) text += `\\x${byte.toString(16).padStart(2, '0')}`;
  return text;
}
