/** Types and constructors for kvctl commands, each of which has a name, flags and a handler. */
import type { FlagValues } from '@quorate/base';
import { Exit, ExitError } from './exit.ts';
import type { Flag, FlagTable } from './flags.ts';
import type { Terminal } from './io.ts';
import type { ByteString } from './text/bytes.ts';

/** A command, or a group of them. */
export interface Command {
  readonly name: string;
  readonly summary: string;
  /** Arguments shown after the name in the usage line. */
  readonly usage: string;
  /** Additional `--help` text, printed after the flags. */
  readonly more: string;
  /** Flags of the command. Subcommands inherit the flags of their group. */
  readonly flags: FlagTable;
  readonly commands: readonly Command[];
  /** Subcommands grouped by help heading. */
  readonly sections: Readonly<Record<string, readonly Command[]>>;
  /**
   * Whether etcdctl lacks this command. An ambiguous abbreviation resolves to etcdctl's command.
   */
  readonly isOwn: boolean;
  /** Command handler, or undefined for a group. */
  readonly run: ((line: CommandLine, terminal: Terminal) => Promise<void>) | undefined;
}

/** A parsed command line. */
export interface CommandLine {
  /** Commands from the root to the selected one. */
  readonly path: readonly Command[];
  readonly args: readonly ByteString[];
  /** Number of arguments before `--`, or undefined if there is no `--`. */
  readonly argsBeforeDashes: number | undefined;
  /** Values of the explicitly set flags. */
  readonly given: ReadonlyMap<Flag, unknown>;
  /** Whether to print help, either on request or because the command is a group. */
  readonly isHelp: boolean;
}

/** The input to a command handler. */
export interface Invocation<Flags> {
  readonly args: readonly ByteString[];
  /** Values of the command's own flags. The session reads the global flags. */
  readonly flags: Flags;
  readonly line: CommandLine;
  readonly terminal: Terminal;
}

interface Declaration<Flags extends FlagTable> {
  readonly name: string;
  /** Argument synopsis, such as `<key> [range_end]`. A command without one rejects all arguments. */
  readonly usage?: string;
  /** The error for an argument to a command without `usage`, if etcdctl words it differently. */
  readonly argsError?: string;
  readonly summary: string;
  readonly more?: string;
  readonly flags?: Flags;
  /**
   * Whether the command can be silent for over two seconds, and so shows progress on a terminal.
   */
  readonly isLong?: boolean;
  readonly isOwn?: boolean;
  /** Command handler. With `usage`, it validates its own arguments, so that the errors match etcdctl's. */
  readonly run: (invocation: Invocation<FlagValues<Flags>>) => Promise<void> | void;
}

/** Defines an executable command. */
export function command<Flags extends FlagTable>(declaration: Declaration<Flags>): Command {
  const { name, summary, usage = '', more = '', flags = {} as Flags, isLong = false, isOwn = false, run } = declaration;
  return {
    name,
    summary,
    usage: `[flags] ${usage}`.trimEnd(),
    more,
    flags,
    commands: [],
    sections: {},
    isOwn,
    run: async (line, terminal) => {
      if (usage === '' && line.args.length > 0) {
        const words = line.path.slice(1).map((one) => one.name);
        throw new ExitError(Exit.badArgs, declaration.argsError ?? `${words.join(' ')} command accepts no arguments`);
      }
      const start = () => run({ args: line.args, flags: valuesOf(flags, line.given), line, terminal });
      const progress = isLong ? terminal.progress : undefined;
      await (progress === undefined ? start() : progress.during(name, start));
    },
  };
}

/** Defines a group of subcommands. */
export function group(
  declaration: Pick<Command, 'name' | 'summary' | 'commands'> &
    Partial<Pick<Command, 'usage' | 'more' | 'flags' | 'isOwn' | 'sections'>>,
): Command {
  const sections = { Commands: declaration.commands };
  return { usage: '<command>', more: '', flags: {}, isOwn: false, run: undefined, sections, ...declaration };
}

/** Returns the value of every flag in the table, using the default for flags that are not set. */
export function valuesOf<Flags extends FlagTable>(flags: Flags, given: ReadonlyMap<Flag, unknown>): FlagValues<Flags> {
  const values = Object.entries(flags).map(([field, flag]) => [
    field,
    given.has(flag) ? given.get(flag) : flag.default,
  ]);
  return Object.fromEntries(values) as FlagValues<Flags>;
}
