/** The `alarm list` and `alarm disarm` commands. */
import { type AlarmMember, AlarmResponse, AlarmType } from '@quorate/proto';
import { type Command, command, group } from '../command.ts';
import { enumName } from '../print/enum-name.ts';
import { type Session, withSession } from '../session.ts';

export const alarmCommand: Command = group({
  name: 'alarm',
  summary: 'Lists and clears alarms',
  commands: [
    subcommand('disarm', 'Clears every active alarm', async ({ client, call }) =>
      // As in etcdctl, the response combines several calls, so it has no header.
      AlarmResponse.create({ alarms: await client.maintenance.alarmDisarmAll(call) }),
    ),
    subcommand('list', 'Prints the active alarms', ({ client, call }) => client.maintenance.alarmList(call)),
  ],
});

function subcommand(name: string, summary: string, send: (session: Session) => Promise<AlarmResponse>): Command {
  return command({
    name,
    summary,
    run: async ({ line, terminal }) => {
      await withSession({ terminal, line }, async (session) => {
        const show = session.format.response(AlarmResponse, ({ alarms }) => alarms.map(alarmLine).join(''));
        show(await send(session));
      });
    },
  });
}

/**
 * Formats an alarm as Go protobuf text, which omits default values and ends each field with a
 * space.
 */
function alarmLine({ memberID, alarm }: AlarmMember): string {
  const member = memberID === 0n ? '' : `memberID:${memberID} `;
  return `${member}${alarm === 0 ? '' : `alarm:${enumName(AlarmType, alarm)} `}\n`;
}
