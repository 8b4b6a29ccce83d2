/** The file `revisions`: which revision was the newest one when, from one process to the next. */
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
        // A new member has none, and nothing else depends on it.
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
        logger.warn('could not note the times of revisions', { reason: (error as Error).message });
      }
    },
  };
}
