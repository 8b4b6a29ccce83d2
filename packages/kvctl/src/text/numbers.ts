/** Parses numbers and booleans on the command line, with Go's syntax and error messages. */
import { parseGoDigits } from '@quorate/base';
import type { ByteString } from './bytes.ts';
import { quote } from './quote.ts';

/** A parse error with the message of Go's strconv package. */
class NumberError extends Error {
  constructor(parser: string, text: ByteString, problem: string) {
    super(`strconv.${parser}: parsing ${quote(text)}: ${problem}`);
    this.name = 'NumberError';
  }
}

/**
 * Parses a signed 64-bit integer. Base 0 infers the base from the prefix (0x, 0o, 0b or a leading
 * 0), and allows underscores.
 */
export function parseInt64(text: ByteString, base: 0 | 10 | 16 = 0): bigint {
  const sign = /^[+-]/.exec(text)?.[0] ?? '';
  const size = parseGoDigits(text.slice(sign.length), base);
  if (size === undefined) throw new NumberError('ParseInt', text, 'invalid syntax');
  const value = sign === '-' ? -size : size;
  if (value !== BigInt.asIntN(64, value)) throw new NumberError('ParseInt', text, 'value out of range');
  return value;
}

/** Parses an unsigned 64-bit integer without a sign or prefix. */
export function parseUint64(text: ByteString, base: 10 | 16): bigint {
  const value = parseGoDigits(text, base);
  if (value === undefined) throw new NumberError('ParseUint', text, 'invalid syntax');
  if (value !== BigInt.asUintN(64, value)) throw new NumberError('ParseUint', text, 'value out of range');
  return value;
}

export function parseBool(text: ByteString): boolean {
  if (/^(?:1|t|T|TRUE|true|True)$/.test(text)) return true;
  if (/^(?:0|f|F|FALSE|false|False)$/.test(text)) return false;
  throw new NumberError('ParseBool', text, 'invalid syntax');
}

/** Converts to a number clamped to ±(2^53-1), which covers every possible revision and limit. */
export function clampToNumber(value: bigint): number {
  const limit = BigInt(Number.MAX_SAFE_INTEGER);
  return Number(value > limit ? limit : value < -limit ? -limit : value);
}
