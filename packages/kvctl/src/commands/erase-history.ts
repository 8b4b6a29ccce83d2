/** `erase-history`: removes deleted and overwritten data from the files of all members. */
import type { ErasureProgress } from '@quorate/client';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { withSession } from '../session.ts';
import { fromText } from '../text/bytes.ts';

const verbs = { check: 'Checking', compact: 'Compacting', rewrite: 'Rewriting the files of' } as const;

export const eraseHistoryCommand: Command = command({
  name: 'erase-history',
  isLong: true,
  summary: "Removes deleted and overwritten data from all members' files",
  more: `Current keys and values stay, and members keep serving clients. Backups are not changed. All
members must be running. It is safe to interrupt and to repeat. There is no timeout unless
--command-timeout is set.
`,
  flags: {},
  run: async ({ args, line, terminal }) => {
    if (args.length > 0) throw new ExitError(Exit.badArgs, 'erase-history takes no arguments, and covers all keys');
    await withSession({ terminal, line }, async ({ client, call, longCall }) => {
      // An erasure has no deadline, so check first that the cluster is reachable.
      await client.rpc.cluster.memberList({ linearizable: true }, call);
      const onProgress = ({ step, member }: ErasureProgress): void =>
        terminal.err(`${verbs[step]} member ${fromText(member)}\n`);
      await client.eraseHistory({ ...longCall, onProgress });
      terminal.out('Erased the history from all members\n');
    });
  },
});
