/** Turns a user's text file into a string, however an editor or a shell saved it. */

/** Returns the encoding that a leading byte order mark selects, or undefined if there is no mark. */
export function markedEncoding([first, second, third]: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' | undefined {
  if (first === 0xff && second === 0xfe) return 'utf-16le';
  if (first === 0xfe && second === 0xff) return 'utf-16be';
  return first === 0xef && second === 0xbb && third === 0xbf ? 'utf-8' : undefined;
}

/**
 * Decodes UTF-8, or UTF-16 that has a byte order mark. The result has no mark, and its lines end
 * with LF. Throws an Error that names the cause if the bytes are invalid, unless `fatal` is false:
 * they then become U+FFFD, which suits ASCII formats whose comments may have any encoding.
 */
export function decodeText(bytes: Uint8Array, { fatal = true }: { readonly fatal?: boolean } = {}): string {
  const encoding = markedEncoding(bytes) ?? 'utf-8';
  const decoder = new TextDecoder(encoding, { fatal });
  let text: string;
  try {
    text = decoder.decode(bytes);
  } catch (cause) {
    throw new Error(`the text is not valid ${encoding.toUpperCase()}; save it as UTF-8`, { cause });
  }
  if (fatal && text.includes('\0')) {
    throw new Error('the text has NUL characters, like UTF-16 without a byte order mark; save it as UTF-8');
  }
  return text.replaceAll(/\r\n?/g, '\n');
}
