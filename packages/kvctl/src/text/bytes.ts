/**
 * kvctl represents text as byte strings, with one character per byte. Keys and values need not be
 * valid UTF-8, and this lets them pass unchanged through arguments, transactions and messages.
 */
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
