/**
 * Decodes the keys of a listing as UTF-8, and reports those that the text cannot represent. Decoding
 * replaces invalid bytes with U+FFFD, so only a text with that character needs a closer look.
 */
import { isUtf8 } from 'node:buffer';
import { quoteKey } from '../common/bytes.ts';
import { warnOnce } from '../common/listener.ts';

const remedy = "encode binary keys as text, for example with toString('hex'), or list them with kv.get";

/** Returns the text of a listed key. Warns once if it does not identify the key. */
export function listedKey(key: Buffer): string {
  const text = key.toString();
  if (mayCollide(text) && !isUtf8(key)) {
    const problem = `the listed key ${quoteKey(key)} is not valid UTF-8, so its text does not identify it`;
    warnOnce(`${problem}; ${remedy}`, 'listed key is not UTF-8');
  }
  return text;
}

/** Like {@link listedKey}, but throws if `taken` already has the text, from another key of the same listing. */
export function uniqueKey(key: Buffer, taken: Pick<ReadonlySet<string>, 'has'>): string {
  const text = listedKey(key);
  if (mayCollide(text) && taken.has(text)) throw collisionError(key);
  return text;
}

/** Returns true if several keys can decode to `text`. */
export function mayCollide(text: string): boolean {
  return text.includes('\uFFFD');
}

export function collisionError(key: Buffer): Error {
  const problem = `the key ${quoteKey(key)} decodes to the same UTF-8 text as another key, so a Map cannot hold both`;
  return new Error(`${problem}; ${remedy}`);
}
