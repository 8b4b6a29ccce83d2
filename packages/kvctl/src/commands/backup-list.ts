/** `backup list`: shows the revisions and times that a backup covers, and its size. */
import { type Command, command } from '../command.ts';
import { chosenFormat } from '../session.ts';
import { directoryOf, openDirectory, printWarnings } from './backup-directory.ts';

export const listCommand: Command = command({
  name: 'list',
  usage: '<directory>',
  summary: 'Lists the full backups, and the revisions and times that each one covers',
  more: `Every revision in a row can be restored. A new series starts where changes are missing, or when the cluster was wiped or restored.
If several series have different states at a revision, select one with --series.
`,
  run: async ({ args, line, terminal }) => {
    const path = directoryOf(args, 'list');
    const show = chosenFormat({ terminal, line }).show('backupParts');
    const { listContents } = await import('@quorate/backup');
    const { parts, warnings } = await listContents(await openDirectory(path));
    show(parts);
    printWarnings(terminal, warnings);
  },
});
