/** `compaction`: discards the history before a revision. */
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag } from '../flags.ts';
import { withSession } from '../session.ts';
import type { ByteString } from '../text/bytes.ts';
import { clampToNumber, parseInt64 } from '../text/numbers.ts';

export const compactionCommand: Command = command({
  name: 'compaction',
  usage: '<revision>',
  summary: 'Discards the history before a revision',
  flags: { physical: booleanFlag({ help: 'wait until the old revisions are deleted from disk' }) },
  run: async ({ args, flags, line, terminal }) => {
    if (args.length !== 1) throw new ExitError(Exit.badArgs, 'compaction command needs 1 argument');
    const revision = parseRevision(args[0]!);
    await withSession({ terminal, line }, async ({ client, call }) => {
      await client.kv.compact(clampToNumber(revision), { physical: flags.physical }, call);
      terminal.out(`compacted revision ${revision}\n`);
    });
  },
});

function parseRevision(text: ByteString): bigint {
  try {
    return parseInt64(text, 10);
  } catch (error) {
    throw new ExitError(Exit.error, (error as Error).message);
  }
}
