/** Locates the application that mostly reads, and reads the files that its processes write. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type FaultInjectedCluster, memberNames } from '../cluster/fault-injected-cluster.ts';

export const readMostlyProgram: string = fileURLToPath(new URL('read-mostly-worker.mjs', import.meta.url));

/** Returns the last line that each call recorded. */
export function historyOf(cluster: FaultInjectedCluster): string[] {
  const calls = new Map<string, string>();
  for (const line of linesOf(cluster, 'history')) {
    const { client, op, key, callUs } = JSON.parse(line) as Record<string, unknown>;
    calls.set(op === 'get' ? line : `${client} ${key} ${callUs}`, line);
  }
  return [...calls.values()];
}

/** Returns the keys below `once/` whose writes have been acknowledged so far. */
export function acknowledgedKeysOf(cluster: FaultInjectedCluster): string[] {
  return linesOf(cluster, 'acknowledged');
}

/** Omits the last line of a file if it is still being written. */
function linesOf({ directory }: FaultInjectedCluster, extension: string): string[] {
  const textOf = (name: string): string => readFileSync(join(directory, `${name}.${extension}`), 'utf8');
  return memberNames.flatMap((name) => textOf(name).split('\n').slice(0, -1));
}
