/** `snapshot restore`: a data directory made of a backup, of kvd or of etcd. */

import type { RestoreDataDirOptions } from '@quorate/backup';
import { type FlagValues, formatId, silentLogger } from '@quorate/base';
import { type Command, command, type Invocation } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, numberFlag, stringFlag } from '../flags.ts';
import type { Terminal } from '../io.ts';
import { chosenFormat } from '../session.ts';
import { toText } from '../text/bytes.ts';
import { oneFile } from './one-file.ts';

/** Those of a member of a new cluster, which other restores have, too. */
export const newMemberFlags = {
  dataDir: stringFlag({ argument: 'directory', help: 'the new data directory' }),
  walDir: stringFlag({
    argument: 'directory',
    help: 'directory for the write-ahead log, if outside the data directory',
  }),
  name: stringFlag({ argument: 'name', value: 'default', help: 'name of this member' }),
  initialCluster: stringFlag({
    argument: 'list',
    value: 'default=http://localhost:2380',
    help: 'initial members of the new cluster',
  }),
  initialClusterToken: stringFlag({
    argument: 'token',
    value: 'etcd-cluster',
    help: 'token that makes the ids of the new cluster unique',
  }),
  initialAdvertisePeerUrls: stringFlag({
    argument: 'urls',
    value: 'http://localhost:2380',
    help: 'peer URLs of this member',
  }),
  bumpRevision: numberFlag({ argument: 'count', help: 'amount by which to increase the latest revision' }),
  markCompacted: booleanFlag({
    help: 'mark the increased revision as compacted; required with --bump-revision',
  }),
};

const restoreFlags = {
  ...newMemberFlags,
  skipHashCheck: booleanFlag({
    help: 'accept a file with a missing or wrong SHA-256',
  }),
  initialMemoryMapSize: numberFlag({ argument: 'bytes', help: 'has no effect; for scripts written for etcdutl' }),
};

export const restoreCommand: Command = command({
  name: 'restore',
  isLong: true,
  usage: '<filename> --data-dir <directory>',
  summary: "Restores a backup file into the data directory of a new cluster's member",
  flags: restoreFlags,
  more: `Each member of the new cluster restores the same file, with its own --name, --initial-advertise-peer-urls and --data-dir,
and the same --initial-cluster and --initial-cluster-token. The directory must be absent or empty.
Also reads backups of etcd 3.4 and later, and with --skip-hash-check the file snap/db of an etcd member. To include entries that are
only in the log of that member, use \`kvctl import\`.
`,
  run: (invocation) => restore(invocation),
});

async function restore({ args, flags, line, terminal }: Invocation<FlagValues<typeof restoreFlags>>): Promise<void> {
  const file = oneFile(args, 'snapshot restore requires exactly one argument');
  chosenFormat({ terminal, line });
  await restoreMember(terminal, flags, { file, skipHashCheck: flags.skipHashCheck });
}

/**
 * Makes the data directory that the flags describe, and says so. Throws ExitError for wrong flags.
 */
export async function restoreMember(
  terminal: Terminal,
  flags: FlagValues<typeof newMemberFlags>,
  source: Pick<RestoreDataDirOptions, 'file' | 'skipHashCheck'>,
): Promise<void> {
  if (flags.dataDir === '') throw new ExitError(Exit.error, 'required flag(s) "data-dir" not set');
  if (flags.bumpRevision < 0) throw new ExitError(Exit.error, '--bump-revision must not be negative');
  if (flags.bumpRevision > 0 !== flags.markCompacted) {
    throw new ExitError(Exit.badArgs, '--mark-compacted required if --revision-bump > 0');
  }
  const { restoreDataDir } = await import('@quorate/backup');
  const { memberId, clusterId, revision } = await restoreDataDir({
    ...source,
    dataDir: toText(flags.dataDir),
    walDir: flags.walDir === '' ? undefined : toText(flags.walDir),
    name: toText(flags.name),
    initialCluster: toText(flags.initialCluster),
    clusterToken: toText(flags.initialClusterToken),
    advertisePeerUrls: toText(flags.initialAdvertisePeerUrls),
    bumpRevision: flags.bumpRevision,
    logger: silentLogger,
  });
  terminal.out(
    `Restored member ${formatId(memberId)} of cluster ${formatId(clusterId)} to ${flags.dataDir}, at revision ${revision}\n`,
  );
}
