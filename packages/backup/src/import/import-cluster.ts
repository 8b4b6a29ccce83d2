/**
 * `kvctl import` of all members of a stopped etcd cluster: from the one that has every acknowledged
 * write.
 */

import { join } from 'node:path';
import { StartError } from '@quorate/server';
import { foundingOfEtcd } from '../restore/founding.ts';
import { beginDirectory } from '../restore/offline-files.ts';
import { type ImportDataDirOptions, importDataDir, stoppedEtcd } from './import-data-dir.ts';
import { type Imported, readEtcdEnd } from './import-etcd.ts';
import { newestEtcd } from './newest-etcd.ts';

export interface ImportClusterOptions
  extends Pick<ImportDataDirOptions, 'dataDir' | 'initialCluster' | 'clusterToken' | 'logger'> {
  /** Data directories of etcd, of a majority of the members at least. */
  readonly sources: readonly string[];
}

export interface ImportedCluster {
  /** The directory of etcd that all were made from. */
  readonly source: string;
  /** Each is in a directory of its name. */
  readonly members: readonly (Imported & { readonly name: string })[];
}

/** Makes all directories or none. Rejects as importDataDir does. */
export async function importCluster(options: ImportClusterOptions): Promise<ImportedCluster> {
  const ends = [];
  for (const source of options.sources) ends.push({ source, ...(await readEtcdEnd(await stoppedEtcd(source))) });
  const { source, old } = newestEtcd(ends);
  const names = namesOf(foundingOfEtcd(old, { ...options, name: firstName(options), advertisePeerUrls: '' }).members);
  const { staging, publish, discard } = await beginDirectory(options.dataDir, 'to');
  try {
    const place = { source, sourceWalDir: undefined, walDir: undefined, advertisePeerUrls: '' };
    const members = [];
    for (const name of names) {
      const imported = await importDataDir({ ...options, ...place, name, dataDir: join(staging, name) });
      members.push({ ...imported, name });
    }
    await publish();
    return { source, members };
  } catch (error) {
    await discard();
    throw error;
  }
}

/** Empty without a list: then it is as in etcd. */
function firstName({ initialCluster }: ImportClusterOptions): string {
  return initialCluster.split('=', 1)[0]!.trim();
}

/** They become names of directories. */
function namesOf(members: readonly { readonly name: string }[]): string[] {
  const names = members.map(({ name }) => name).sort();
  const wrong = names.find((name) => name === '.' || name === '..' || name.includes('/'));
  if (wrong === undefined) return names;
  throw new StartError(`no directory can have the name of the member "${wrong}": set others with --initial-cluster`);
}
