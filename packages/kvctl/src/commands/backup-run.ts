/** `backup run`: keeps a backup directory up to date for as long as it runs. */
import type { RecorderEvent } from '@quorate/backup';
import { unreachable } from '@quorate/base';
import { errorText } from '@quorate/client/internal';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, durationFlag } from '../flags.ts';
import { untilInterrupted } from '../interrupt.ts';
import type { Terminal } from '../io.ts';
import { withSession } from '../session.ts';
import { fromText } from '../text/bytes.ts';
import { formatSize } from '../text/size.ts';
import { directoryOf } from './backup-directory.ts';

const hourMs = 3_600_000;

export const runCommand: Command = command({
  name: 'run',
  usage: '<directory>',
  summary: 'Keeps a full backup and every change since, until it is stopped',
  flags: {
    fullEvery: durationFlag({ value: 24 * hourMs, help: 'time between two full backups' }),
    keep: durationFlag({
      value: 7 * 24 * hourMs,
      help: 'every moment of this time can be restored; older files are deleted (0: never)',
    }),
    once: booleanFlag({ help: 'exit when everything is there that the cluster has now, for cron' }),
  },
  more: `Changes are in the directory less than a second after they were made. The files can be copied at any time. After an interruption it
goes on where it stopped; if the cluster has compacted what would follow, it takes a new full backup. Needs the rights of root if the
cluster has users. Works with etcd, too.

Example:
  kvctl --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 backup run /backups/kvd
`,
  run: async ({ args, flags, line, terminal }) => {
    const path = directoryOf(args, 'run');
    if (flags.fullEvery <= 0) throw new ExitError(Exit.badArgs, '--full-every must be more than 0');
    if (flags.keep < 0) throw new ExitError(Exit.badArgs, '--keep must not be negative');
    await withSession({ terminal, line, waits: !flags.once }, async ({ client }) => {
      const { isDiskFull, record } = await import('@quorate/backup');
      const { disk, release } = await ownDirectory(path, terminal);
      try {
        const revision = await untilInterrupted(terminal, (signal) =>
          record({
            disk,
            cluster: client,
            clock: terminal.io.clock,
            fullEveryMs: flags.fullEvery,
            keepMs: flags.keep,
            isOnce: flags.once,
            onEvent: (event) => tell(terminal, event),
            signal,
          }),
        );
        terminal.out(`Backed up to revision ${revision}\n`);
      } catch (error) {
        if (!isDiskFull(error)) throw error;
        const advice = 'free some space, or restart with a shorter --keep';
        throw new ExitError(Exit.error, fromText(`cannot write to ${path}: ${errorText(error)}; ${advice}`));
      } finally {
        await release();
      }
    });
  },
});

/** Makes the directory if need be. Two backups in one would mix their files. */
async function ownDirectory(path: string, { io }: Terminal) {
  const { acquireDataDir, NodeDisk } = await import('@quorate/runtime');
  const taken = new AbortController();
  const owned = await acquireDataDir(path, io.clock, {
    signal: taken.signal,
    onWait: (owner) => taken.abort(new ExitError(Exit.error, fromText(`${path} is in use by ${owner}`))),
  });
  return { disk: new NodeDisk(owned.pinned), release: () => owned.release() };
}

const reasons = {
  compacted: 'the cluster has compacted changes that are not in the backup',
  replaced: 'the cluster is another one, or was restored from an older state',
  gap: 'the cluster left out changes',
  corrupt: 'a file that the newest state needs is corrupt or missing',
} as const;

/** What people should know goes to the output, what they should look at to the errors. */
function tell(terminal: Terminal, event: RecorderEvent): void {
  if (event.kind === 'broken') {
    terminal.err(`Warning: ${reasons[event.reason]}; taking a new full backup\n`);
  } else if (event.kind === 'fullFailed') {
    const reason = fromText(errorText(event.error));
    terminal.err(`Warning: no full backup (${reason}); changes are recorded, and it is tried again in a minute\n`);
  } else if (event.kind === 'stalled') {
    const since = new Date(event.sinceMs).toISOString();
    terminal.err(`Warning: nothing was heard from the cluster since ${since}; changes are fetched once it answers\n`);
  } else {
    terminal.out(`${progressText(event)}\n`);
  }
}

function progressText(event: Exclude<RecorderEvent, { readonly kind: 'broken' | 'fullFailed' | 'stalled' }>): string {
  switch (event.kind) {
    case 'begun':
      return `Recording every change after revision ${event.revision}`;
    case 'continued':
      return `Continuing after revision ${event.revision}`;
    case 'full':
      return `Full backup at revision ${event.revision}, ${formatSize(event.sizeBytes)}`;
    case 'removed':
      return `Old files deleted: ${event.names.length}`;
    case 'recovered':
      return 'The cluster answers again';
    default:
      return unreachable(event);
  }
}
