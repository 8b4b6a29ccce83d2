export { backupOf, fileOf, streamBackupOf } from './backup.ts';
export { storedRow } from './rows.ts';
