/** A backup, or the etcd data to import, is corrupt, incomplete or ambiguous. */
export class BackupError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'BackupError';
  }
}

/** Resolves to the BackupError that `promise` rejects with. Other errors still reject. */
export async function orBackupError<T>(promise: Promise<T>): Promise<T | BackupError> {
  try {
    return await promise;
  } catch (error) {
    if (error instanceof BackupError) return error;
    throw error;
  }
}
