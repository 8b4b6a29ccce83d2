/** `standby status`: shows one group with its members, or all groups and hosts. */

import { errorText } from '@quorate/client/internal';
import { StandbyAdmin, StandbyFleet, type StandbyLevel } from '@quorate/standby';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag } from '../flags.ts';
import { aborted, untilInterrupted } from '../interrupt.ts';
import { orFail, type Session, withSession } from '../session.ts';
import { withStandbyErrors } from '../standby-session.ts';
import { fromText, toText } from '../text/bytes.ts';

/** Polling interval for `--watch`. */
const watchIntervalMs = 1_000;

/** Exit codes in the Nagios convention. */
const codes = { ok: 0, warning: 1, critical: 2 } satisfies Record<StandbyLevel, number>;

/** The result of one poll. */
interface Poll {
  /** Compared between polls to detect changes. */
  readonly content: string;
  readonly show: () => void;
  /** Exit code without `--watch`. */
  readonly code: number;
}

export const statusCommand: Command = command({
  name: 'status',
  usage: '[group]',
  summary: 'Shows the members of a group, or all groups and hosts',
  flags: { watch: booleanFlag({ help: 'keep running and show each change' }) },
  more: `Without a group, the exit code can be used for monitoring:
  0  all groups are healthy
  1  a host is failing or missing, or a group has no standby
  2  a role is vacant, a host cannot undo a step, or the cluster is unreachable
`,
  run: async ({ args, flags, line, terminal }) => {
    if (args.length > 1) throw new ExitError(Exit.badArgs, 'standby status takes [group]');
    await withSession({ terminal, line }, async (session) => {
      const poll = args[0] === undefined ? pollAll(session) : pollGroup(session, toText(args[0]));
      if (flags.watch) return watch(session, poll);
      const { show, code } = await withStandbyErrors(session, poll);
      show();
      if (code !== 0) throw new ExitError(code, '');
    });
  },
});

function pollAll({ client, call, format, terminal }: Session): () => Promise<Poll> {
  const show = format.show('standbyOverview');
  const fleet = new StandbyFleet(client);
  return async () => {
    const overview = await orFail({ terminal }, fleet.overview(call), { code: codes.critical });
    const nowMs = terminal.io.clock.wallMs();
    const content = JSON.stringify(overview);
    return { content, show: () => show(overview, { nowMs }), code: codes[overview.level] };
  };
}

function pollGroup({ client, call, format, terminal }: Session, group: string): () => Promise<Poll> {
  const show = format.show('standbyStatus');
  const admin = new StandbyAdmin(client, group);
  return async () => {
    const status = await admin.status(call);
    const nowMs = terminal.io.clock.wallMs();
    return {
      // The heartbeat of a healthy member does not count as a change.
      content: JSON.stringify(status, (name, value: unknown) => (name === 'lastSeen' ? undefined : value)),
      show: () => {
        show(status, { nowMs });
        if (status.members.length === 0) terminal.err(fromText(`no member has joined the group ${group} yet\n`));
      },
      code: 0,
    };
  };
}

/** Redraws the status on a terminal, or otherwise prints each change, until interrupted. */
function watch({ terminal, format }: Session, poll: () => Promise<Poll>): Promise<void> {
  const isScreen = terminal.io.stdout.isTTY === true && format.name !== 'json';
  return untilInterrupted(terminal, async (stop) => {
    const stopped = aborted(stop);
    let last = '';
    while (!stop.aborted) {
      const result = await Promise.race([stopped, poll().catch(failedPoll)]);
      if (result === undefined) return;
      if (isScreen) terminal.clearScreen();
      if (isScreen || result.content !== last) result.show();
      last = result.content;
      await Promise.race([stopped, terminal.pause(watchIntervalMs)]);
    }
  });

  function failedPoll(error: unknown): Poll {
    const text = `Error: ${fromText(errorText(error))}\n`;
    return { content: text, show: () => terminal.err(text), code: codes.critical };
  }
}
