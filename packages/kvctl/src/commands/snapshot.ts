/** The `snapshot` command group. */
import { type Command, command, group } from '../command.ts';
import { chosenFormat } from '../session.ts';
import { oneFile } from './one-file.ts';
import { restoreCommand } from './snapshot-restore.ts';
import { saveCommand } from './snapshot-save.ts';

/**
 * `snapshot status`: summarizes a snapshot file. The backup package is loaded lazily because it
 * pulls in the storage engine.
 */
const statusCommand: Command = command({
  name: 'status',
  isLong: true,
  usage: '<filename>',
  summary: 'Verifies a snapshot file and prints a summary',
  more: `Reads kvd and etcd snapshots, and the db file of a stopped kvd or etcd member. With -w simple, the
columns are: hash, revision, total keys, total size, version.
`,
  run: async ({ args, line, terminal }) => {
    const path = oneFile(args, 'snapshot status requires exactly one argument');
    const show = chosenFormat({ terminal, line }).show('snapshotStatus');
    const { backupFileStatus } = await import('@quorate/backup');
    show(await backupFileStatus(path));
  },
});

export const snapshotCommand: Command = group({
  name: 'snapshot',
  summary: 'Saves, inspects and restores snapshots',
  commands: [saveCommand, statusCommand, restoreCommand],
});
