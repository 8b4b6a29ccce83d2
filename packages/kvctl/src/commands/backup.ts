/** `backup`: the commands for a continuous backup directory. */
import { type Command, group } from '../command.ts';
import { changesCommand } from './backup-changes.ts';
import { exportCommand } from './backup-export.ts';
import { listCommand } from './backup-list.ts';
import { restoreBackupCommand } from './backup-restore.ts';
import { restoreKeysCommand } from './backup-restore-keys.ts';
import { runCommand } from './backup-run.ts';
import { verifyCommand } from './backup-verify.ts';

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
