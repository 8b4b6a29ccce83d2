/** The `snapshot` command group. */
import { type Command, group } from '../command.ts';
import { restoreCommand } from './snapshot-restore.ts';
import { saveCommand } from './snapshot-save.ts';
import { statusCommand } from './snapshot-status.ts';

export const snapshotCommand: Command = group({
  name: 'snapshot',
  summary: 'Saves, inspects and restores snapshots',
  commands: [saveCommand, statusCommand, restoreCommand],
});
