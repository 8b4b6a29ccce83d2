/** Writes benchmark results, one JSON file per run, and describes where they were measured. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { cpus, totalmem } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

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

/** Returns the abbreviated hash of HEAD, with the suffix `-dirty` if tracked files are modified. */
export function currentCommit(): string {
  const args = ['describe', '--always', '--dirty', '--abbrev=8', '--exclude=*'];
  const { status, stdout } = spawnSync('git', args, { cwd: root, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : 'unknown';
}

export function describeHardware(): string {
  return `${cpus().length} cores (${cpus()[0]!.model}), ${Math.round(totalmem() / 2 ** 30)} GiB`;
}
