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
const watchEveryMs = 1_000;
/** Moves the cursor to the top left and erases the screen. */
const clearScreen = '\x1b[H\x1b[J';

/** Exit codes in the Nagios convention. */
const codes = { ok: 0, warning: 1, critical: 2 } satisfies Record<StandbyLevel, number>;

/** The result of one poll. */
interface Picture {
  /** Compared between polls to detect changes. */
  readonly content: string;
  readonly show: () => void;
  /** Exit code without `--watch`. */
  readonly code: number;
}

export const statusCommand: Command = command({
  name: 'status',
  usage: '[group]',
  summary: 'Shows the members of a group, or all groups and machines',
  flags: { watch: booleanFlag({ help: 'stay, and show each change' }) },
  more: `Without a group, the exit code is for monitoring:
  0  all is well
  1  a machine fails or is missing, or none could take over
  2  a role is free, or the cluster does not answer
`,
  run: async ({ args, flags, line, terminal }) => {
    if (args.length > 1) throw new ExitError(Exit.badArgs, 'standby status takes [group]');
    await withSession({ terminal, line }, async (session) => {
      const look = args[0] === undefined ? lookAtAll(session) : lookAtOne(session, toText(args[0]));
      if (flags.watch) return watch(session, look);
      const { show, code } = await withStandbyErrors(session, look);
      show();
      if (code !== 0) throw new ExitError(code, '');
    });
  },
});

function lookAtAll({ client, call, format, terminal }: Session): () => Promise<Picture> {
  const show = format.show('standbyOverview');
  const fleet = new StandbyFleet(client);
  return async () => {
    const overview = await orFail({ terminal }, fleet.overview(call), { code: codes.critical });
    const nowMs = terminal.io.clock.wallMs();
    const content = JSON.stringify(overview);
    return { content, show: () => show(overview, { nowMs }), code: codes[overview.level] };
  };
}

function lookAtOne({ client, call, format, terminal }: Session, group: string): () => Promise<Picture> {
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
function watch({ terminal, format }: Session, look: () => Promise<Picture>): Promise<void> {
  const isScreen = terminal.io.stdout.isTTY === true && format.name !== 'json';
  return untilInterrupted(terminal, async (stop) => {
    const stopped = aborted(stop);
    let last = '';
    while (!stop.aborted) {
      const picture = await Promise.race([stopped, look().catch(pictureOf)]);
      if (picture === undefined) return;
      if (isScreen) terminal.out(clearScreen);
      if (isScreen || picture.content !== last) picture.show();
      last = picture.content;
      await Promise.race([stopped, terminal.pause(watchEveryMs)]);
    }
  });

  function pictureOf(error: unknown): Picture {
    const text = `Error: ${fromText(errorText(error))}\n`;
    return { content: text, show: () => terminal.err(text), code: codes.critical };
  }
}
