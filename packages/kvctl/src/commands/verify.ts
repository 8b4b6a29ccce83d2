/** `verify`: checks the files of a stopped member for corruption. etcdctl has no equivalent. */
import { silentLogger } from '@quorate/base';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { stringFlag } from '../flags.ts';
import { chosenFormat } from '../session.ts';
import { toText } from '../text/bytes.ts';

export const verifyCommand: Command = command({
  name: 'verify',
  isOwn: true,
  isLong: true,
  usage: '--data-dir <directory>',
  summary: 'Checks the files of a stopped member for corruption',
  flags: {
    dataDir: stringFlag({ argument: 'directory', help: 'data directory to check' }),
    walDir: stringFlag({
      argument: 'directory',
      help: 'WAL directory, if it is outside the data directory',
    }),
  },
  more: `Reads the WAL, the store and any partially received snapshot without modifying them. If it finds
corruption, prints the file, offset and key, and exits with code 1. The expected effects of a crash,
such as a torn write at the end of the WAL, do not count as corruption.
`,
  run: async ({ args, flags, line, terminal }) => {
    if (args.length > 0) throw new ExitError(Exit.badArgs, 'verify command accepts no arguments');
    if (flags.dataDir === '') throw new ExitError(Exit.error, 'required flag(s) "data-dir" not set');
    const show = chosenFormat({ terminal, line }).show('verify');
    const { verifyDataDir } = await import('@quorate/backup');
    const report = await verifyDataDir({
      dataDir: toText(flags.dataDir),
      walDir: flags.walDir === '' ? undefined : toText(flags.walDir),
      logger: silentLogger,
    });
    show(report);
    const { length } = report.problems;
    if (length > 0) {
      throw new ExitError(Exit.error, length === 1 ? 'there is a problem' : `there are ${length} problems`);
    }
  },
});
