/** Renders `--help`: the usage line, flags, subcommands and additional text. */
import { flagName } from '@quorate/base';
import type { Command } from './command.ts';
import type { Flag, FlagTable } from './flags.ts';

interface Row {
  readonly term: string;
  readonly text: string;
}

/** Returns the help for the last command in `path`, wrapped to `columns`. */
export function helpText(path: readonly Command[], columns: number): string {
  const command = path.at(-1)!;
  const commands = Object.entries(command.sections).map(([title, children]) => {
    return [title, children.map((child) => ({ term: child.name, text: summaryOf(child) }))] as const;
  });
  const sections: readonly (readonly [string, readonly Row[]])[] = [
    ['Flags', [...rowsOf(command.flags), { term: '-h, --help', text: 'show this help' }]],
    [
      'Global Flags',
      path
        .slice(0, -1)
        .toReversed()
        .flatMap((parent) => rowsOf(parent.flags)),
    ],
    ...commands,
  ];
  const width = Math.max(...sections.flatMap(([, rows]) => rows.map(({ term }) => term.length)));
  const shown = sections
    .filter(([, rows]) => rows.length > 0)
    .map(([title, rows]) => `${title}:\n${rows.map((row) => lineOf(row, width, columns)).join('')}`);
  const usage = `Usage: ${path.map(({ name }) => name).join(' ')} ${command.usage}\n`;
  const more = command.more === '' ? [] : [command.more];
  return [usage, `${command.summary}\n`, ...shown, ...more].join('\n');
}

function summaryOf({ summary, commands }: Command): string {
  return commands.length === 0 ? summary : `${summary}: ${commands.map(({ name }) => name).join(', ')}`;
}

function rowsOf(flags: FlagTable): Row[] {
  return Object.entries(flags).map(([field, flag]) => ({ term: termOf(field, flag), text: textOf(flag) }));
}

function termOf(field: string, { short, argument }: Flag): string {
  const names = `${short === undefined ? '' : `-${short}, `}--${flagName(field)}`;
  return argument === undefined ? names : `${names} <${argument}>`;
}

function textOf({ help, shownDefault }: Flag): string {
  return shownDefault === undefined ? help : `${help} (default: ${shownDefault})`;
}

function lineOf({ term, text }: Row, width: number, columns: number): string {
  const start = `  ${term.padEnd(width)}  `;
  const lines = wrap(text, Math.max(columns - start.length, 40));
  return `${start}${lines.join(`\n${' '.repeat(start.length)}`)}\n`;
}

function wrap(text: string, width: number): string[] {
  const lines: string[] = [];
  for (const word of text.split(' ')) {
    const last = lines.at(-1);
    if (last === undefined || last.length + 1 + word.length > width) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines;
}
