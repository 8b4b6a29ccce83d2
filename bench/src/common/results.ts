/** Writes benchmark results, one JSON file per run, and describes where they were measured. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export { currentCommit, describeHardware } from '@quorate/test/provenance';

/** Root directory of the repository. */
export const root: string = join(fileURLToPath(import.meta.url), '..', '..', '..', '..', '..');
export const resultsDirectory: string = join(root, 'bench', 'results');

/** Writes `results` to a new file in `directory`, creating it if needed. Returns the file's path. */
export function writeResults(directory: string, results: object): string {
  mkdirSync(directory, { recursive: true });
  const file = join(directory, `${new Date().toISOString().replaceAll(':', '-')}.json`);
  writeFileSync(file, `${JSON.stringify(results, undefined, 2)}\n`);
  return file;
}
