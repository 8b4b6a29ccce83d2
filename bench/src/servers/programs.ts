/** Locates the server programs. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../common/results.ts';

export type Kind = 'kvd' | 'etcd';

/** Returns the last etcd in `QUORATE_ETCD`, which is the newest, or else the one on the PATH. */
export function findEtcd(): string | undefined {
  const listed = (name: string): string[] => process.env[name]?.split(':') ?? [];
  const directories = [...listed('QUORATE_ETCD').reverse(), ...listed('PATH')];
  return directories.map((directory) => join(directory, 'etcd')).find((path) => existsSync(path));
}

/** Returns the executable of a server and its first arguments. `program` overrides this checkout's kvd. */
export function commandOf(kind: Kind, program: string = join(root, 'packages', 'kvd', 'bin', 'kvd.js')): string[] {
  if (kind === 'kvd') return [process.execPath, program];
  const etcd = findEtcd();
  if (etcd === undefined) throw new Error('etcd is not installed');
  return [etcd];
}

/** Returns the first line that `--version` prints. */
export function versionOf(kind: Kind): string {
  const [executable, ...args] = commandOf(kind);
  return execFileSync(executable!, [...args, '--version'], { encoding: 'utf8' })
    .split('\n')[0]!
    .trim();
}
