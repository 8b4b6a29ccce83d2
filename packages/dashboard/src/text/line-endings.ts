/** A text area turns every line ending into LF. These functions keep the original ones while it is edited. */

const ending = /\r\n?|\n/g;
const names: Readonly<Record<string, string>> = { '\n': 'LF', '\r\n': 'CRLF', '\r': 'CR' };

/** Returns the text as a text area holds it. */
export function normalized(text: string): string {
  return text.replace(ending, '\n');
}

/** Names the kinds of line endings in a text, such as `CRLF`. */
export function endingsOf(text: string): string[] {
  return Array.from(new Set(text.match(ending)), (one) => names[one]!);
}

/** Text that was pasted, dropped or typed, and the position in the text area at which it ends. */
export interface Insertion {
  readonly text: string;
  readonly end: number;
}

/**
 * Applies to `text` the edit after which its text area holds `shown`. Untouched lines and an insertion keep
 * their endings. Any other new line gets the text's first ending.
 */
export function edited(text: string, shown: string, insertion: Insertion): string {
  const old = normalized(text);
  const inserted = normalized(insertion.text);
  const isInsertion = inserted !== '' && shown.endsWith(inserted, insertion.end);
  const headMax = isInsertion ? insertion.end - inserted.length : shown.length;
  let [head, tail] = [0, 0];
  while (head < headMax && old[head] === shown[head]) head++;
  const tailMax = Math.min(old.length - head, shown.length - (isInsertion ? insertion.end : head));
  while (tail < tailMax && old.at(-1 - tail) === shown.at(-1 - tail)) tail++;
  const middle = shown.slice(head, shown.length - tail);
  const added = middle === inserted ? insertion.text : middle.replaceAll('\n', text.match(ending)?.[0] ?? '\n');
  return text.slice(0, positionIn(text, head)) + added + text.slice(positionIn(text, old.length - tail));
}

/** Converts a position in the normalized text. */
function positionIn(text: string, shownAt: number): number {
  let at = 0;
  for (let i = 0; i < shownAt; i++) at += text.startsWith('\r\n', at) ? 2 : 1;
  return at;
}
