/** `dump`: prints the keys under a prefix as JSON Lines. */
import { isCompacted } from '@quorate/client/internal';
import { type Command, command } from '../command.ts';
import { Dumper } from '../dump/dumper.ts';
import { Exit, ExitError } from '../exit.ts';
import { globalFlags } from '../globals.ts';
import { Terminal } from '../io.ts';
import { withSession } from '../session.ts';
import { toBytes } from '../text/bytes.ts';

export const dumpCommand: Command = command({
  name: 'dump',
  isOwn: true,
  usage: '<prefix>',
  summary: 'Prints the keys under a prefix as JSON Lines, for kvctl load',
  more: `Reads all keys at one revision, with their exact bytes and remaining TTLs. The prefix '' selects all keys.
Keys of locks and elections are omitted.

Example:
  kvctl dump cart/ > carts.jsonl
`,
  run: async ({ args, line, terminal }) => {
    if (args.length !== 1) throw new ExitError(Exit.badArgs, "dump command needs one prefix; '' means all keys");
    if (line.given.has(globalFlags.hex) || line.given.has(globalFlags.writeOut)) {
      throw new ExitError(Exit.badArgs, 'dump command has one output format; remove --hex and --write-out');
    }
    // A password prompt must not become part of the dump.
    const messages = new Terminal({ ...terminal.io, stdout: terminal.io.stderr });
    await withSession({ terminal: messages, line }, async ({ client, longCall }) => {
      const dumper = new Dumper(client, longCall);
      const print = (): Promise<void> => printDump(dumper, toBytes(args[0]!), terminal);
      await (terminal.progress?.during('dump', print) ?? print());
      const { locks, expired } = dumper.counts;
      if (locks > 0) terminal.err(`Keys named after their lease, such as locks, omitted: ${locks}\n`);
      if (expired > 0) terminal.err(`Keys that expired during the dump, omitted: ${expired}\n`);
    });
  },
});

async function printDump(dumper: Dumper, prefix: Buffer, terminal: Terminal): Promise<void> {
  try {
    for await (const piece of dumper.pieces(prefix)) {
      if (terminal.io.stdout.isTTY === true) terminal.progress?.clear();
      await terminal.outBytes(Buffer.from(piece));
      terminal.progress?.update(`${dumper.counts.dumped} keys`);
    }
  } catch (error) {
    if (!isCompacted(error)) throw error;
    const hint = 'Hint: dump again, to a file if the reader is slow, and do not compact until it has finished.\n';
    throw new ExitError(Exit.error, 'the dump is incomplete, because its revision was compacted', hint);
  }
}
