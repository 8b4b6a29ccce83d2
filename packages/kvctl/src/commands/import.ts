/** `import`: converts etcd data directories to kvd data directories. */

import type { ImportedCluster } from '@quorate/backup';
import { type FlagValues, formatId, silentLogger } from '@quorate/base';
import { type Command, command, type Invocation } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { stringFlag } from '../flags.ts';
import { chosenFormat } from '../session.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { detachedKeysText } from './detached-keys.ts';
import { storeSizeText } from './store-size.ts';

const importFlags = {
  dataDir: stringFlag({ argument: 'directory', help: 'etcd data directory, to import a single member' }),
  walDir: stringFlag({
    argument: 'directory',
    help: 'etcd WAL directory, if it is outside the data directory',
  }),
  to: stringFlag({ argument: 'directory', help: 'new data directory; must not exist or be empty' }),
  toWalDir: stringFlag({
    argument: 'directory',
    help: 'new WAL directory, if it is outside the new data directory',
  }),
  name: stringFlag({ argument: 'name', help: 'name of this member; defaults to its name in etcd' }),
  initialCluster: stringFlag({
    argument: 'list',
    help: 'initial members of the new cluster; defaults to the etcd members',
  }),
  initialClusterToken: stringFlag({
    argument: 'token',
    value: 'etcd-cluster',
    help: 'token from which the new cluster and member IDs are derived',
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
  usage: '<etcd data directory>... --to <new directory>',
  summary: 'Converts the data directories of a stopped etcd cluster',
  flags: importFlags,
  more: `Preserves revisions, leases, users and roles, and does not modify the etcd directories.

Pass the data directories of all members, or of a quorum. Every new member is created from the one
that has all acknowledged writes, in a subdirectory of --to named after the member.

With --data-dir, --to becomes the data directory of a single member. In that case, import every
member from the same etcd directory, each with its own --name. Members imported from logs that end
at different entries reject each other.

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
      'importing all members accepts only --to, --initial-cluster and --initial-cluster-token',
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
  terminal.err(storeSizeText(Math.max(...members.map(({ sizeInUseBytes }) => sizeInUseBytes))));
  terminal.err(detachedKeysText(members[0]!.detachedKeys));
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
  terminal.out(`${described(imported, flags.to)}The etcd log ends at term ${last.term}, index ${last.index}\n`);
  terminal.err(storeSizeText(imported.sizeInUseBytes) + detachedKeysText(imported.detachedKeys));
  // An explicit --name suggests that all members are being imported from this one directory.
  if (old.members.length > 1 && flags.name === '') terminal.err(warning(old.members.map(({ name }) => name).sort()));
}

function described({ memberId, clusterId, revision }: Imported, directory: ByteString): ByteString {
  return `Imported member ${formatId(memberId)} of cluster ${formatId(clusterId)} to ${directory}, at revision ${revision}\n`;
}

/** Warns that a single member may lack writes that the others acknowledged. */
function warning(names: readonly string[]): ByteString {
  return fromText(
    `Warning: the etcd cluster had the members ${names.join(', ')}. If their logs end at different entries, the new members will reject each other. To avoid this, ` +
      'import them together: kvctl import <etcd data directory>... --to <new directory>\n',
  );
}

function pathOf(flag: ByteString): string | undefined {
  return flag === '' ? undefined : toText(flag);
}
