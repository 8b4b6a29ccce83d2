/** Hex dumps with 16 bytes per line and an ASCII column, and parsing of hex input. */
import type { ByteString } from './bytes.ts';

const perLine = 16;

export function hexLines(bytes: ByteString): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += perLine) {
    const part = bytes.slice(at, at + perLine);
    const numbers = Array.from(part, (byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join(' ');
    const letters = part.replace(/[^\x20-\x7e]/g, '.');
    lines.push(`${at.toString(16).padStart(6, '0')}  ${numbers.padEnd(3 * perLine)} ${letters}`);
  }
  return lines.join('\n');
}

/** Parses pairs of hex digits, ignoring whitespace. Returns undefined for any other input. */
export function fromHex(text: string): ByteString | undefined {
  const digits = text.replace(/\s+/g, '');
  if (!/^(?:[0-9a-f]{2})*$/i.test(digits)) return undefined;
  return digits.replace(/../g, (pair) => String.fromCharCode(Number.parseInt(pair, 16)));
}

export function toHex(bytes: ByteString): string {
  return Array.from(bytes, (byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join(' ');
}
