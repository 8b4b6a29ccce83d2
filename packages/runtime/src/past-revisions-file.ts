/** Persists the mapping from times to revisions across restarts, in the `revisions` file. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from '@quorate/base';
import type { PinnedDirectory } from '@quorate/base/node';
import type { NoteKeeper } from '@quorate/server';

const fileName = 'revisions';

export function pastRevisionsFile(dataDir: PinnedDirectory, logger: Pick<Logger, 'warn'>): NoteKeeper {
  return {
    load: () => {
      try {
        return dataDir.useSync((root) => readFileSync(join(root, fileName), 'utf8'));
      } catch {
        // A new member has no such file, and the data is optional.
        return undefined;
      }
    },
    keep: (text) => {
      try {
        dataDir.useSync((root) => {
          const path = join(root, fileName);
          writeFileSync(`${path}.tmp`, text, { mode: 0o600 });
          renameSync(`${path}.tmp`, path);
        });
      } catch (error) {
        logger.warn('cannot save revision timestamps', { reason: (error as Error).message });
      }
    },
  };
}
