/**
 * The dashboard represents keys and values as strings with one character per byte. These sort in
 * the same order as the store, and browsers convert them to and from base64 natively.
 */

export type ByteString = string;

export const fromBase64 = (text = ''): ByteString => atob(text);
export const toBase64 = (bytes: ByteString): string => btoa(bytes);

export function fromText(text: string): ByteString {
  return fromArray(new TextEncoder().encode(text));
}

export function fromArray(array: Uint8Array): ByteString {
  const pieces: string[] = [];
  // JavaScript engines limit the number of arguments in a call.
  for (let at = 0; at < array.length; at += 8_192) pieces.push(String.fromCharCode(...array.subarray(at, at + 8_192)));
  return pieces.join('');
}

export function toArray(bytes: ByteString): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  for (let i = 0; i < bytes.length; i++) array[i] = bytes.charCodeAt(i);
  return array;
}

const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Decodes UTF-8. Returns undefined for invalid bytes. */
export function toText(bytes: ByteString): string | undefined {
  try {
    return strict.decode(toArray(bytes));
  } catch {
    return undefined;
  }
}

const lenient = new TextDecoder('utf-8', { ignoreBOM: true });

/** Decodes UTF-8 and replaces invalid bytes with U+FFFD, as `Buffer.toString` does. */
export function toLossyText(bytes: ByteString): string {
  return lenient.decode(toArray(bytes));
}

/** Returns the range end for all keys with `prefix`. A zero byte means the end of the keyspace. */
export function prefixEnd(prefix: ByteString): ByteString {
  const kept = prefix.replace(/\xff+$/, '');
  if (kept === '') return '\0';
  return kept.slice(0, -1) + String.fromCharCode(kept.charCodeAt(kept.length - 1) + 1);
}

/** Returns the request fields that select all keys with `prefix`. */
export function prefixRange(prefix: ByteString): { readonly key: string; readonly range_end: string } {
  return { key: toBase64(prefix === '' ? '\0' : prefix), range_end: toBase64(prefixEnd(prefix)) };
}

/** Percent-encodes bytes for use in a URL. */
export function percentEncode(bytes: ByteString): string {
  return bytes.replace(/[^\w.~/:-]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
}

export function percentDecode(text: string): ByteString {
  return text.replace(/%([0-9a-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}
