/**
 * Syncs the backup directory after files were created or deleted, if the file system supports it.
 */
import { type Disk, isSyncUnsupported } from '@quorate/base';

export async function syncDirectory(disk: Disk): Promise<void> {
  try {
    await disk.syncDirectory('');
  } catch (error) {
    if (!isSyncUnsupported(error)) throw error;
  }
}
