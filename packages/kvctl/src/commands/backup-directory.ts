/** Shared by the `backup` commands: the directory argument, and selecting a state. */
import { readdir, realpath } from 'node:fs/promises';
import type { SelectedState, StateSelector } from '@quorate/backup';
import type { Disk, FlagValues } from '@quorate/base';
import type { Invocation } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { numberFlag, stringFlag } from '../flags.ts';
import type { Terminal } from '../io.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';

export const stateFlags = {
  rev: numberFlag({ argument: 'revision', help: 'the state at this revision (default: the newest)' }),
  time: stringFlag({
    argument: 'time',
    help: 'the state at this time, such as 2026-12-22T06:48:00Z; local time if it has no zone',
  }),
  series: numberFlag({ argument: 'number', help: 'use only this series, as shown by `backup list`' }),
};

/**
 * ISO 8601, extended or basic. A date alone is rejected, because its midnight depends on the zone.
 */
const timePattern =
  /^(\d{4})-?(\d\d)-?(\d\d)[T ](\d\d):?(\d\d)(?::?(\d\d)(\.\d+)?)? ?(?:(Z|UTC|GMT)|([+-]\d\d)(?::?(\d\d))?)?$/i;

/** Returns the only argument of a command. Throws ExitError. */
export function directoryOf(args: readonly ByteString[], command: string): string {
  const [directory] = args;
  if (directory === undefined || directory === '' || args.length > 1) {
    throw new ExitError(Exit.badArgs, `backup ${command} takes one argument, the backup directory`);
  }
  return toText(directory);
}

/** Opens an existing directory for reading. */
export async function openDirectory(path: string): Promise<Disk> {
  try {
    await readdir(path);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const reason = code === 'ENOENT' || code === 'ENOTDIR' ? 'there is no such directory' : message;
    throw new ExitError(Exit.error, fromText(`${path}: ${reason}`));
  }
  const { NodeDisk } = await import('@quorate/runtime');
  return new NodeDisk(await realpath(path));
}

/** Throws ExitError for invalid or conflicting flags. */
export function selectorOf({
  flags: { rev, time, series },
  line,
}: Pick<Invocation<FlagValues<typeof stateFlags>>, 'flags' | 'line'>): StateSelector {
  // An empty value, as from an unset shell variable, must not select the newest state.
  const hasTime = line.given.has(stateFlags.time);
  if (rev < 0) throw new ExitError(Exit.badArgs, '--rev must not be negative');
  if (rev > 0 && hasTime) throw new ExitError(Exit.badArgs, '--rev and --time cannot be used together');
  return {
    series: line.given.has(stateFlags.series) ? series : undefined,
    revision: rev === 0 ? undefined : rev,
    timeMs: hasTime ? parseTime(toText(time)) : undefined,
  };
}

export interface StateRequest {
  readonly path: string;
  readonly selector: StateSelector;
  readonly prefix?: ByteString;
}

/** Opens the selected state, prints its warnings, and closes it after `work`. */
export async function withSelectedState(
  terminal: Terminal,
  { path, selector, prefix }: StateRequest,
  work: (selected: SelectedState) => Promise<void>,
): Promise<void> {
  const disk = await openDirectory(path);
  const { openState } = await import('@quorate/backup');
  const selected = await openState(disk, selector, prefix);
  try {
    printWarnings(terminal, selected.warnings);
    await work(selected);
  } finally {
    await selected.state.close();
  }
}

export function printWarnings(terminal: Terminal, warnings: readonly string[]): void {
  for (const warning of warnings) terminal.err(fromText(`Warning: ${warning}\n`));
}

/** `State: series 1, revision 5, as of 2026-12-22T06:48:00.000Z, 3 keys`, without a newline. */
export function stateSummary({ series, state, timeMs, isTimeExact }: SelectedState): string {
  const time = `${isTimeExact ? 'as of' : 'from before'} ${new Date(timeMs).toISOString()}`;
  const keys = state.keyCount === 1 ? '1 key' : `${state.keyCount} keys`;
  return `State: series ${series}, revision ${state.revision}, ${time}, ${keys}`;
}

/** Returns milliseconds since 1970. Throws ExitError. */
export function parseTime(text: string, flag = '--time'): number {
  const [, year, month, day, hour, minute, second = '00', fraction = '', utc, zoneHours, zoneMinutes = '00'] =
    timePattern.exec(text) ?? [];
  const date = `${year}-${month}-${day}`;
  const offset = zoneHours === undefined ? '' : `${zoneHours}:${zoneMinutes}`;
  const timeMs = Date.parse(`${date}T${hour}:${minute}:${second}${fraction}${utc === undefined ? offset : 'Z'}`);
  // Date.parse turns February 30 into March 2.
  if (!Number.isNaN(timeMs) && new Date(date).getUTCDate() === Number(day)) return timeMs;
  throw new ExitError(Exit.badArgs, fromText(`${flag} "${text}" is not a time such as 2026-12-22T06:48:00Z`));
}
