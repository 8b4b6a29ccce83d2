/** Describes the commit and the host of a published result. Benchmarks import it as `@quorate/test/provenance`. */
import { spawnSync } from 'node:child_process';
import { cpus, totalmem } from 'node:os';

/** Returns the abbreviated hash of HEAD, with the suffix `-dirty` if tracked files are modified. */
export function currentCommit(): string {
  const args = ['describe', '--always', '--dirty', '--abbrev=8', '--exclude=*'];
  const { status, stdout } = spawnSync('git', args, { cwd: import.meta.dirname, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : 'unknown';
}

export function describeHardware(): string {
  return `${cpus().length} cores (${cpus()[0]!.model}), ${Math.round(totalmem() / 2 ** 30)} GiB`;
}
