/**
 * Draws tables like etcdctl, with an ASCII frame, centered uppercase headers and right-aligned
 * cells. Cells wider than 30 columns wrap between words into lines of similar length.
 */
import { eastAsianWidth } from 'get-east-asian-width';
import { type ByteString, toText } from '../text/bytes.ts';
import type { Rows } from './columns.ts';

const wrapColumns = 30;

/** Renders the table, with a trailing newline. */
export function box({ header, rows }: Rows): ByteString {
  const titles = header.map((title) => wrap(title.replaceAll('_', ' ').toUpperCase()));
  const body = rows.map((row) => row.map(wrap));
  const widths = titles.map((title, column) =>
    body.reduce((widest, row) => Math.max(widest, row[column]!.width), title.width),
  );
  const rule = `+${widths.map((width) => '-'.repeat(width + 2)).join('+')}+\n`;
  return rule + drawRow(titles, widths, center) + rule + body.map((row) => drawRow(row, widths, right)).join('') + rule;
}

/**
 * Returns the width of the text in terminal columns. Wide East Asian characters count as two, and
 * combining marks as zero.
 */
export function displayWidth(text: ByteString): number {
  let width = 0;
  for (const char of toText(text))
    width += /\p{Mn}|\p{Me}|\p{Cf}/u.test(char) ? 0 : eastAsianWidth(char.codePointAt(0)!);
  return width;
}

type Align = (text: ByteString, width: number) => ByteString;

const right: Align = (text, width) => ' '.repeat(width - displayWidth(text)) + text;

const center: Align = (text, width) => {
  const gap = width - displayWidth(text);
  const left = Math.floor(gap / 2);
  return ' '.repeat(left) + text + ' '.repeat(gap - left);
};

/**
 * The lines and width of a cell. A wrapped cell is as wide as the limit, even if its lines are
 * shorter.
 */
interface Cell {
  readonly lines: readonly ByteString[];
  readonly width: number;
}

function drawRow(cells: readonly Cell[], widths: readonly number[], align: Align): ByteString {
  const height = cells.reduce((highest, { lines }) => Math.max(highest, lines.length), 1);
  let drawn = '';
  for (let line = 0; line < height; line += 1) {
    drawn += `|${cells.map(({ lines }, column) => ` ${align(lines[line] ?? '', widths[column]!)} `).join('|')}|\n`;
  }
  return drawn;
}

function wrap(text: ByteString): Cell {
  const limit = Math.min(displayWidth(text), wrapColumns);
  const lines = evenLines(text.split(/[ \n]/), limit);
  return { lines, width: lines.reduce((widest, line) => Math.max(widest, displayWidth(line)), limit) };
}

/**
 * Wraps words into lines of at most `limit` columns, or of the longest word if that is wider. Uses
 * dynamic programming from the last word backward to minimize the sum of squared trailing space on
 * all lines but the last.
 */
function evenLines(words: readonly ByteString[], limit: number): ByteString[] {
  const widths = words.map(displayWidth);
  const bound = Math.max(limit, ...widths);
  const cost: number[] = new Array(words.length + 1).fill(0);
  const next: number[] = new Array(words.length + 1).fill(words.length);
  for (let i = words.length - 1; i >= 0; i -= 1) {
    let width = -1;
    cost[i] = Number.POSITIVE_INFINITY;
    for (let j = i + 1; j <= words.length; j += 1) {
      width += 1 + widths[j - 1]!;
      if (width > bound) break;
      const here = j === words.length ? 0 : (bound - width) ** 2 + cost[j]!;
      if (here < cost[i]! || j === words.length) {
        cost[i] = here;
        next[i] = j;
      }
    }
  }
  const lines: ByteString[] = [];
  for (let i = 0; i < words.length; i = next[i]!) lines.push(words.slice(i, next[i]).join(' '));
  return lines;
}
