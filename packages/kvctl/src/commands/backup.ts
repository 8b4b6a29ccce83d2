/** `backup`: the commands for a continuous backup directory. */

import type { SourceCluster, StateAt } from '@quorate/backup';
import { SnapshotResponse } from '@quorate/proto';
import { type Command, command, group } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, stringFlag } from '../flags.ts';
import { chosenFormat, withSession } from '../session.ts';
import { fromText, toText } from '../text/bytes.ts';
import {
  directoryOf,
  openDirectory,
  printWarnings,
  selectorOf,
  stateFlags,
  stateSummary,
  withSelectedState,
} from './backup-directory.ts';
import { restoreBackupCommand } from './backup-restore.ts';
import { restoreKeysCommand } from './backup-restore-keys.ts';
import { runCommand } from './backup-run.ts';
import { writeSnapshotTo } from './snapshot-save.ts';

/** `backup list`: shows the revisions and times that a backup covers, and its size. */
const listCommand: Command = command({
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

/** `backup changes`: lists recorded changes, to find the revision before a mistake. */
const changesCommand: Command = command({
  name: 'changes',
  usage: '<directory>',
  summary: 'Lists changes with their revision and time, oldest first',
  flags: {
    prefix: stringFlag({ argument: 'prefix', help: 'list only keys with this prefix' }),
    series: stateFlags.series,
  },
  more: `Use it to find the revision before a mistake. If several series are listed, each line ends with its series, because a restored
cluster reuses revisions.
`,
  run: async ({ args, flags, line, terminal }) => {
    const path = directoryOf(args, 'changes');
    const show = chosenFormat({ terminal, line }).show('backupChanges');
    const disk = await openDirectory(path);
    const { listChanges, selectSeries } = await import('@quorate/backup');
    const series = await selectSeries(disk, line.given.has(stateFlags.series) ? flags.series : undefined);
    const showsSeries = series.length > 1;
    await listChanges(disk, { series, prefix: flags.prefix }, (changes) => show(changes, { showsSeries }));
  },
});

/** `backup verify`: checks a backup by restoring it in memory. */
const verifyCommand: Command = command({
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

/** `backup export`: writes any recorded state as a snapshot file, in the format of `snapshot save`. */
const exportCommand: Command = command({
  name: 'export',
  isLong: true,
  usage: '<directory> <filename> [--rev <revision> | --time <time>] [--series <number>]',
  summary: 'Writes any recorded state to a file, for `kvctl snapshot restore` and `etcdutl snapshot restore`',
  flags: stateFlags,
  more: 'Does not overwrite existing files. With - as the filename, writes to standard output.\n',
  run: async ({ args: [directory, file, ...more], flags, line, terminal }) => {
    if (file === undefined || more.length > 0) {
      throw new ExitError(Exit.badArgs, 'backup export takes two arguments, the backup directory and a file');
    }
    const path = directoryOf(directory === undefined ? [] : [directory], 'export');
    await withSelectedState(terminal, { path, selector: selectorOf({ flags, line }) }, async (selected) => {
      const { state } = selected;
      const saved = await writeSnapshotTo(terminal, { path: toText(file) }, () => responsesOf(state));
      const summary = `${stateSummary(selected)}\n`;
      if (saved === undefined) terminal.err(summary);
      else terminal.out(`Revision ${state.revision} saved at ${fromText(saved.path)}\n${summary}`);
    });
  },
});

export const backupCommand: Command = group({
  name: 'backup',
  isOwn: true,
  summary: 'Continuous backup and point-in-time recovery',
  commands: [
    runCommand,
    listCommand,
    changesCommand,
    verifyCommand,
    restoreBackupCommand,
    restoreKeysCommand,
    exportCommand,
  ],
});

async function* responsesOf(state: StateAt): AsyncGenerator<SnapshotResponse, void, undefined> {
  const { snapshotPieces } = await import('@quorate/backup');
  for await (const blob of snapshotPieces(state)) yield SnapshotResponse.create({ blob });
}
