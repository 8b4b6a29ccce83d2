/**
 * `backup export`: writes any recorded state as a snapshot file, in the format of `snapshot save`.
 */
import type { StateAt } from '@quorate/backup';
import { SnapshotResponse } from '@quorate/proto';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { fromText, toText } from '../text/bytes.ts';
import { directoryOf, selectorOf, stateFlags, stateSummary, withSelectedState } from './backup-directory.ts';
import { writeSnapshotTo } from './snapshot-save.ts';

export const exportCommand: Command = command({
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

async function* responsesOf(state: StateAt): AsyncGenerator<SnapshotResponse, void, undefined> {
  const { snapshotPieces } = await import('@quorate/backup');
  for await (const blob of snapshotPieces(state)) yield SnapshotResponse.create({ blob });
}
