/** `import`: the data directories of etcd become those of kvd. */

import type { ImportedCluster } from '@quorate/backup';
import { type FlagValues, formatId, silentLogger } from '@quorate/base';
import { type Command, command, type Invocation } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { stringFlag } from '../flags.ts';
import { chosenFormat } from '../session.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';

const importFlags = {
  dataDir: stringFlag({ argument: 'directory', help: 'data directory of etcd, to import a single member' }),
  walDir: stringFlag({
    argument: 'directory',
    help: "directory of etcd's write-ahead log, if outside its data directory",
  }),
  to: stringFlag({ argument: 'directory', help: 'new data directory; must not exist or be empty' }),
  toWalDir: stringFlag({
    argument: 'directory',
    help: 'directory for the new write-ahead log, if outside the new data directory',
  }),
  name: stringFlag({ argument: 'name', help: 'name of this member; defaults to its name in etcd' }),
  initialCluster: stringFlag({
    argument: 'list',
    help: 'initial members of the new cluster; defaults to those of etcd',
  }),
  initialClusterToken: stringFlag({
    argument: 'token',
    value: 'etcd-cluster',
    help: 'token that makes the ids of the new cluster unique',
  }),
  initialAdvertisePeerUrls: stringFlag({
    argument: 'urls',
    help: 'peer URLs of this member; defaults to those in --initial-cluster',
  }),
};

export const importCommand: Command = command({
  name: 'import',
  isOwn: true,
  isLong: true,
  usage: '<directory of etcd>... --to <new directory>',
  summary: 'Converts the data directories of a stopped etcd cluster',
  flags: importFlags,
  more: `Keeps revisions, leases, users and roles, and does not modify the directories of etcd.

Give the data directories of all members, or of a majority. All new members are made from the one that has every acknowledged write,
each in a directory of its name below --to.

With --data-dir instead, --to becomes the directory of one member. Import all members of a cluster from the same directory then, each
with its own --name: members imported from logs with different ends refuse each other.

Example:
  kvctl import m1.etcd m2.etcd m3.etcd --to new
`,
  run: (invocation) => (invocation.args.length > 0 ? importAll(invocation) : importOne(invocation)),
});

type Imported = Pick<ImportedCluster['members'][number], 'memberId' | 'clusterId' | 'revision'>;
type ImportInvocation = Invocation<FlagValues<typeof importFlags>>;

async function importAll({ args, flags, line, terminal }: ImportInvocation): Promise<void> {
  chosenFormat({ terminal, line });
  const { dataDir, walDir, toWalDir, name, initialAdvertisePeerUrls } = flags;
  if ([dataDir, walDir, toWalDir, name, initialAdvertisePeerUrls].some((value) => value !== '')) {
    throw new ExitError(
      Exit.badArgs,
      'import of all members takes no flags of a single one: only --to, --initial-cluster and --initial-cluster-token',
    );
  }
  if (flags.to === '') throw new ExitError(Exit.error, 'required flag(s) "to" not set');
  const { importCluster } = await import('@quorate/backup');
  const { source, members } = await importCluster({
    sources: args.map(toText),
    dataDir: toText(flags.to),
    initialCluster: toText(flags.initialCluster),
    clusterToken: toText(flags.initialClusterToken),
    logger: silentLogger,
  });
  terminal.out(fromText(`${source} has every acknowledged write\n`));
  for (const member of members) {
    terminal.out(described(member, `${flags.to.replace(/\/+$/, '')}/${fromText(member.name)}`));
  }
}

async function importOne({ flags, line, terminal }: ImportInvocation): Promise<void> {
  chosenFormat({ terminal, line });
  const missing = [flags.dataDir === '' ? '"data-dir"' : '', flags.to === '' ? '"to"' : ''].filter(Boolean);
  if (missing.length > 0) throw new ExitError(Exit.error, `required flag(s) ${missing.join(', ')} not set`);
  const { importDataDir } = await import('@quorate/backup');
  const imported = await importDataDir({
    source: toText(flags.dataDir),
    sourceWalDir: pathOf(flags.walDir),
    dataDir: toText(flags.to),
    walDir: pathOf(flags.toWalDir),
    name: toText(flags.name),
    initialCluster: toText(flags.initialCluster),
    clusterToken: toText(flags.initialClusterToken),
    advertisePeerUrls: toText(flags.initialAdvertisePeerUrls),
    logger: silentLogger,
  });
  const { last, old } = imported;
  terminal.out(`${described(imported, flags.to)}The log of etcd ends with term ${last.term}, index ${last.index}\n`);
  // Who names the member makes several from one directory.
  if (old.members.length > 1 && flags.name === '') terminal.err(warning(old.members.map(({ name }) => name).sort()));
}

function described({ memberId, clusterId, revision }: Imported, directory: ByteString): ByteString {
  return `Imported member ${formatId(memberId)} of cluster ${formatId(clusterId)} to ${directory}, at revision ${revision}\n`;
}

/** A single member may lack what the others acknowledged without it. */
function warning(names: readonly string[]): ByteString {
  return fromText(
    `Warning: etcd had the members ${names.join(', ')}. If their logs end elsewhere, the new members refuse each other. To be sure, ` +
      'import all at once: kvctl import <directory of etcd>... --to <new directory>\n',
  );
}

function pathOf(flag: ByteString): string | undefined {
  return flag === '' ? undefined : toText(flag);
}
