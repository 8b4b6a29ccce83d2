/** `hashkv`: hashes the key-value history in a file, like `etcdutl hashkv`. */
import { type Command, command } from '../command.ts';
import { durationFlag, numberFlag } from '../flags.ts';
import { chosenFormat } from '../session.ts';
import { oneFile } from './one-file.ts';

export const hashKvCommand: Command = command({
  name: 'hashkv',
  isOwn: true,
  isLong: true,
  usage: '<filename>',
  summary: 'Prints the hash of the key-value history in a snapshot or store file',
  flags: {
    rev: numberFlag({ argument: 'revision', help: 'maximum revision to hash (default: the latest)' }),
    timeout: durationFlag({ value: 10_000, help: 'accepted for compatibility with etcdutl; kvctl waits for no lock' }),
  },
  more: `Reads kvd and etcd snapshots, and the db file of a stopped kvd or etcd member, without modifying
them. With -w simple, the columns are: hash, hash revision, compact revision. For running members,
use \`kvctl endpoint hashkv\`.
`,
  run: async ({ args, flags, line, terminal }) => {
    const path = oneFile(args, 'hashkv requires exactly one file; for running members, use "endpoint hashkv"');
    const show = chosenFormat({ terminal, line }).show('fileHashKv');
    const { backupFileHash } = await import('@quorate/backup');
    show(await backupFileHash(path, flags.rev));
  },
});
