/** Keeps kvd from serving an empty store where etcd, with the same flags, served data. */
import { existsSync } from 'node:fs';
import { ConfigError } from './config-error.ts';

/** Throws ConfigError if the default directory of `name` does not exist yet, but etcd's has data. */
export function checkDefaultDataDir(name: string, dataDir: string): void {
  const etcdDir = `${name}.etcd`;
  if (existsSync(dataDir) || !existsSync(`${etcdDir}/member`)) return;
  throw new ConfigError(
    `${etcdDir} contains etcd data, which uses a different format. Stop etcd and convert it: ` +
      `kvctl import --data-dir ${etcdDir} --to ${dataDir}. To start with an empty store instead, set --data-dir`,
  );
}
