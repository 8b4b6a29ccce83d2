/** `backup verify`: checks a backup by restoring it in memory. */
import type { SourceCluster } from '@quorate/backup';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag } from '../flags.ts';
import { chosenFormat, withSession } from '../session.ts';
import { directoryOf, openDirectory } from './backup-directory.ts';

export const verifyCommand: Command = command({
  name: 'verify',
  isLong: true,
  usage: '<directory>',
  summary: 'Restores a backup in memory, and verifies its checksums',
  flags: { running: booleanFlag({ help: 'also compare it with the running cluster' }) },
  more: `Reads every file, and checks that the changes after each full backup lead to the next one. With --running, compares the newest
keys with the cluster at --endpoints, at the same revision, and then the TTLs, users and roles.
Exits with code 1 if anything is corrupt, missing or different.
`,
  run: async ({ args, flags, line, terminal }) => {
    const path = directoryOf(args, 'verify');
    const show = chosenFormat({ terminal, line }).show('verify');
    const verify = async (cluster?: SourceCluster): Promise<void> => {
      const { verifyBackup } = await import('@quorate/backup');
      const report = await verifyBackup(await openDirectory(path), cluster);
      show(report);
      const { length } = report.problems;
      if (length > 0)
        throw new ExitError(Exit.error, length === 1 ? 'there is a problem' : `there are ${length} problems`);
    };
    if (flags.running) await withSession({ terminal, line }, ({ client }) => verify(client));
    else await verify();
  },
});
