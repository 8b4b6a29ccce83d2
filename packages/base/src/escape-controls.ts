/** Makes users' text safe to print on one line of a terminal or a log. */

/** Control characters, line separators, and the characters that reorder the text after them. */
const controls = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/** Replaces each control character with an escape sequence, such as `\x1b` or `\u202e`. */
export function escapeControls(text: string): string {
  return text.replace(controls, (character) => {
    const hex = character.charCodeAt(0).toString(16);
    return hex.length <= 2 ? `\\x${hex.padStart(2, '0')}` : `\\u${hex}`;
  });
}

/** Like {@link escapeControls}, but keeps each frame of a stack trace on its own line. */
export function escapeOutsideFrames(text: string): string {
  return text
    .split(/\n(?= {4}at )/)
    .map(escapeControls)
    .join('\n');
}
