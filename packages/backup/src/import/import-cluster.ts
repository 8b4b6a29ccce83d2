/**
 * Imports a whole stopped etcd cluster (`kvctl import`), using the member that has every
 * acknowledged write as the source for all new members.
 */
import { join } from 'node:path';
import { formatId } from '@quorate/base';
import { StartError } from '@quorate/server';
import { BackupError } from '../backup-error.ts';
import { stageDirectory } from '../restore/staged-directory.ts';
import { type ImportDataDirOptions, importDataDir, stoppedEtcd } from './import-data-dir.ts';
import { type EtcdFinalState, type Imported, readEtcdFinalState } from './import-etcd.ts';
import { initialClusterFromEtcd } from './new-cluster.ts';

export interface ImportClusterOptions
  extends Pick<ImportDataDirOptions, 'dataDir' | 'initialCluster' | 'clusterToken' | 'logger'> {
  /** etcd data directories of at least a quorum of the members. */
  readonly sources: readonly string[];
}

export interface ImportedCluster {
  /** The etcd data directory that was used for all members. */
  readonly source: string;
  /** The new members, each in a subdirectory named after it. */
  readonly members: readonly (Imported & { readonly name: string })[];
}

/** Creates all data directories or none. Rejects with the same errors as importDataDir. */
export async function importCluster(options: ImportClusterOptions): Promise<ImportedCluster> {
  const ends = [];
  for (const source of options.sources) ends.push({ source, ...(await readEtcdFinalState(await stoppedEtcd(source))) });
  const { source, old } = newestEtcd(ends);
  const names = namesOf(
    initialClusterFromEtcd(old, { ...options, name: firstName(options), advertisePeerUrls: '' }).members,
  );
  const { staging, publish, discard } = await stageDirectory(options.dataDir, 'to');
  try {
    const location = { source, sourceWalDir: undefined, walDir: undefined, advertisePeerUrls: '' };
    const members = [];
    for (const name of names) {
      const imported = await importDataDir({ ...options, ...location, name, dataDir: join(staging, name) });
      members.push({ ...imported, name });
    }
    await publish();
    return { source, members };
  } catch (error) {
    await discard();
    throw error;
  }
}

/**
 * Returns the etcd member whose log would win an election. An acknowledged write is on a quorum of
 * voters, so the most up-to-date log of any quorum has it. Throws BackupError if `ends` is less than a
 * quorum or includes a member of another cluster.
 */
export function newestEtcd<T extends EtcdFinalState>(ends: readonly T[]): T {
  const newest = ends.reduce((best, one) => (isNewer(one, best) ? one : best));
  const { members } = newest.old;
  const given = new Set(ends.map(({ old }) => old.memberId));
  const foreignId = [...given].find((id) => !members.some((member) => member.id === id));
  if (foreignId !== undefined) {
    throw new BackupError(
      `member ${formatId(foreignId)} is not in the cluster of the other members: omit its directory`,
    );
  }
  const voters = members.filter(({ isLearner }) => !isLearner);
  const count = voters.filter(({ id }) => given.has(id)).length;
  const needed = Math.floor(voters.length / 2) + 1;
  if (count >= needed) return newest;
  const names = voters.map(({ id, name }) => name || formatId(id)).sort();
  throw new BackupError(
    `need the data directories of at least ${needed} of the members ${names.join(', ')}, but got ${count}: the others may have newer writes`,
  );
}

function isNewer({ last: a }: EtcdFinalState, { last: b }: EtcdFinalState): boolean {
  return a.term > b.term || (a.term === b.term && a.index > b.index);
}

/** Returns the first name in `--initial-cluster`, or '' to keep the name from etcd. */
function firstName({ initialCluster }: ImportClusterOptions): string {
  return initialCluster.split('=', 1)[0]!.trim();
}

/** Returns the sorted member names, which must be valid directory names. */
function namesOf(members: readonly { readonly name: string }[]): string[] {
  const names = members.map(({ name }) => name).sort();
  const wrong = names.find((name) => name === '.' || name === '..' || name.includes('/'));
  if (wrong === undefined) return names;
  throw new StartError(`member name "${wrong}" is not a valid directory name: rename it with --initial-cluster`);
}
