/** Runs the restore of "Restore a StatefulSet" in docs/recovery.md, with directories in place of the volumes. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';
import { commandPath } from '../../support/cli/command-path.ts';
import { runCommand, runKvctl } from '../../support/cli/kvctl.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const page = readFileSync(new URL('../../../docs/recovery.md', import.meta.url), 'utf8');
const [, , restore] = [...page.split('### Restore a StatefulSet')[1]!.matchAll(/```sh\n([^`]+)```/g)].map(
  (match) => match[1]!,
);
const kubernetes = `
  mount_claim() { :; }
  kubectl() {
    case $1 in
      exec) (cd "$3" && shift 4 && "$@");;
      scale) echo "$4" >replicas;;
    esac
  }`;

test('restores every volume, keeps the previous data, and can be repeated after a failure', needs('sync'), async () => {
  const cluster = await KvdCluster.start(1);
  onTestFinished(() => cluster.close());
  const path = (...names: string[]): string => join(cluster.directory, ...names);
  const claims = ['data-kvd-0', 'data-kvd-1', 'data-kvd-2'];
  for (const claim of claims) {
    for (const name of ['wal', 'lost+found', 'new.restoring']) mkdirSync(path(claim, name), { recursive: true });
    writeFileSync(path(claim, 'db'), 'previous');
  }
  const env = { PATH: commandPath(path('bin')), ROOT: cluster.directory };
  const run = async () => {
    const result = await runCommand('/bin/sh', ['-c', `cd "$ROOT"${kubernetes}\n${restore}`], { env, limitMs: 60_000 });
    return { ...result, replicas: readFileSync(path('replicas'), 'utf8') };
  };

  writeFileSync(path('backup.db'), 'truncated');
  expect(await run()).toMatchObject({ code: 1, replicas: '--replicas=0\n' });

  await runKvctl(['--endpoints', cluster.endpoints[0]!, 'snapshot', 'save', '--overwrite', path('backup.db')]);
  const result = await run();
  expect(result).toMatchObject({ code: 0, replicas: '--replicas=3\n' });
  const distinct = (pattern: RegExp): number => new Set(result.stdout.match(pattern)).size;
  expect({ members: distinct(/member \w+/g), clusters: distinct(/cluster \w+/g) }).toEqual({ members: 3, clusters: 1 });
  for (const claim of claims) {
    expect(readdirSync(path(claim)).sort()).toEqual(['db', 'db-lock', 'lost+found', 'old', 'wal']);
    const [token] = readdirSync(path(claim, 'old'));
    expect(readFileSync(path(claim, 'old', token!, 'db'), 'utf8')).toBe('previous');
  }
});
