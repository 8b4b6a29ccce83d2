/**
 * Runs kvctl independently of the process: takes arguments and streams, and returns an exit code.
 */
import { flagName } from '@quorate/base';
import { errorText } from '@quorate/client/internal';
import { type Command, group } from './command.ts';
import { readCommandLine } from './command-line.ts';
import { commandSections, commands } from './commands/index.ts';
import { Exit, ExitError } from './exit.ts';
import { globalFlags } from './globals.ts';
import { helpText } from './help.ts';
import { type Io, Terminal } from './io.ts';
import { explain } from './session.ts';
import { type ByteString, fromText } from './text/bytes.ts';

/** The tree of all commands. */
const program: Command = group({
  name: 'kvctl',
  usage: '[flags] <command>',
  summary: 'Command-line client for quorate and etcd',
  more:
    "Run 'kvctl <command> --help' for details on a command.\n" +
    'Global flags can also be set through environment variables, such as KVCTL_ENDPOINTS or ETCDCTL_ENDPOINTS.\n',
  flags: globalFlags,
  commands,
  sections: commandSections,
});

/** Names of the flags of all commands, without leading dashes. May contain duplicates. */
export const flagNames: readonly string[] = namesOf(program);

/**
 * Runs a command line and returns the exit code. `args` are byte strings, without the program name.
 */
export async function run(args: readonly ByteString[], io: Io): Promise<number> {
  const terminal = new Terminal(io);
  try {
    const line = readCommandLine(program, args);
    if (line.isHelp) terminal.out(fromText(helpText(line.path, io.columns)));
    else await line.path.at(-1)!.run!(line, terminal);
    return Exit.success;
  } catch (error) {
    return report(terminal, error);
  }
}

function namesOf({ flags, commands: children }: Command): string[] {
  return [...Object.keys(flags).map(flagName), ...children.flatMap(namesOf)];
}

function report(terminal: Terminal, error: unknown): number {
  if (error instanceof ExitError) {
    // An empty message means that the command has already printed its errors.
    terminal.err(error.message === '' ? '' : `Error: ${error.message}\n${error.hint}`);
    return error.code;
  }
  explain(terminal, error);
  terminal.err(`Error: ${fromText(errorText(error))}\n`);
  return Exit.error;
}
