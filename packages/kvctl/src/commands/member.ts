/** The `member` command group and `member list`. */
import { MemberListResponse } from '@quorate/proto';
import { type Command, command, group } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { stringFlag } from '../flags.ts';
import { memberRows } from '../print/columns.ts';
import { withSession } from '../session.ts';
import { quote } from '../text/quote.ts';
import { addCommand, promoteCommand, removeCommand, updateCommand } from './member-changes.ts';

const listCommand: Command = command({
  name: 'list',
  summary: 'Prints the members and their URLs',
  flags: {
    consistency: stringFlag({
      argument: 'l|s',
      value: 'l',
      help: 'read consistency: l for linearizable, s for serializable',
    }),
  },
  more: 'With -w simple the columns are: ID, status, name, peer addresses, client addresses, is learner.\n',
  run: async ({ flags, line, terminal }) => {
    if (flags.consistency !== 'l' && flags.consistency !== 's') {
      throw new ExitError(Exit.badFeature, `unknown consistency flag ${quote(flags.consistency)}`);
    }
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      const show = format.list(MemberListResponse, ({ members }) => memberRows(members));
      show(await client.cluster.memberList({ linearizable: flags.consistency === 'l' }, call));
    });
  },
});

export const memberCommand: Command = group({
  name: 'member',
  summary: 'Manages cluster membership',
  commands: [addCommand, listCommand, promoteCommand, removeCommand, updateCommand],
});
