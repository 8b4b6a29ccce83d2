/** `backup run`: keeps a backup directory up to date until it is stopped. */
import type { RecorderEvent } from '@quorate/backup';
import { isDiskFull, unreachable } from '@quorate/base';
import { errorText } from '@quorate/client/internal';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, durationFlag } from '../flags.ts';
import { untilInterrupted } from '../interrupt.ts';
import type { Terminal } from '../io.ts';
import { withSession } from '../session.ts';
import { type ByteString, fromText } from '../text/bytes.ts';
import { parseLongDurationMs } from '../text/duration.ts';
import { formatSize } from '../text/size.ts';
import { directoryOf } from './backup-directory.ts';

const hourMs = 3_600_000;

export const runCommand: Command = command({
  name: 'run',
  usage: '<directory>',
  summary: 'Keeps a full backup and every change since, until it is stopped',
  flags: {
    fullEvery: {
      ...durationFlag({ value: 24 * hourMs, help: 'interval between full backups, such as 12h or 1d' }),
      parse: parseLongDurationMs,
    },
    keep: {
      ...durationFlag({
        value: 7 * 24 * hourMs,
        help: 'retention period, such as 36h or 30d; files needed only for older states are deleted (0: keep everything)',
      }),
      parse: parseRetentionMs,
    },
    once: booleanFlag({ help: 'exit after recording up to the current revision, for cron' }),
  },
  more: `Changes of keys reach the directory within a second, and those of users, roles and authentication within about 10 seconds. The
files can be copied at any time. After an interruption, it continues where it stopped. If the cluster has compacted the next changes, or
was wiped or restored, it starts a new series with a full backup. Needs the role root if authentication is enabled. Also works with etcd.

Example:
  kvctl --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 backup run /backups/kvd
`,
  run: async ({ args, flags, line, terminal }) => {
    const path = directoryOf(args, 'run');
    if (flags.fullEvery <= 0) throw new ExitError(Exit.badArgs, '--full-every must be more than 0');
    if (flags.keep < 0) throw new ExitError(Exit.badArgs, '--keep must not be negative');
    await withSession({ terminal, line, waits: !flags.once }, async ({ client }) => {
      const { record } = await import('@quorate/backup');
      const { disk, release } = await lockDirectory(path, terminal);
      try {
        const revision = await untilInterrupted(terminal, (signal) =>
          record({
            disk,
            cluster: client,
            clock: terminal.io.clock,
            fullEveryMs: flags.fullEvery,
            keepMs: flags.keep,
            isOnce: flags.once,
            onEvent: (event) => printEvent(terminal, event),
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

/** Rejects `6m`, which would delete within minutes what may be meant to last for months. */
function parseRetentionMs(text: ByteString): number {
  if (!/^[1-9]\d*m$/.test(text)) return parseLongDurationMs(text);
  throw new Error(`${text} is ambiguous; use ${Number.parseInt(text, 10) * 31}d for months, or ${text}0s for minutes`);
}

/** Creates and locks the directory. Two recorders in one directory would mix their files. */
async function lockDirectory(path: string, { io }: Terminal) {
  const { acquireDataDir, NodeDisk } = await import('@quorate/runtime');
  const inUse = new AbortController();
  const locked = await acquireDataDir(path, io.clock, {
    signal: inUse.signal,
    onWait: (owner) => inUse.abort(new ExitError(Exit.error, fromText(`${path} is in use by ${owner}`))),
  });
  return { disk: new NodeDisk(locked.pinned), release: () => locked.release() };
}

const reasons = {
  compacted: 'the cluster has compacted changes that are not in the backup',
  replaced: 'the cluster was wiped, restored from an older backup, or replaced',
  gap: 'the watch skipped a revision',
  corrupt: 'a file that the newest state needs is corrupt or missing',
} as const;

/** Prints progress to standard output, and warnings to standard error. */
function printEvent(terminal: Terminal, event: RecorderEvent): void {
  if (event.kind === 'broken') {
    terminal.err(`Warning: ${reasons[event.reason]}; starting a new series with a full backup\n`);
  } else if (event.kind === 'fullFailed') {
    const reason = fromText(errorText(event.error));
    terminal.err(`Warning: the full backup failed (${reason}); still recording changes, and retrying in a minute\n`);
  } else if (event.kind === 'accessFailed') {
    const reason = fromText(errorText(event.error));
    terminal.err(
      `Warning: changed users and roles were not recorded (${reason}); still recording keys, and retrying\n`,
    );
  } else if (event.kind === 'accessUnsupported') {
    terminal.err(
      'Warning: the server has no AuthStatus, which needs etcd 3.5; only full backups have users and roles\n',
    );
  } else if (event.kind === 'stalled') {
    const since = new Date(event.sinceMs).toISOString();
    terminal.err(`Warning: no response from the cluster since ${since}; changes will be fetched when it responds\n`);
  } else {
    terminal.out(`${progressText(event)}\n`);
  }
}

type Warning = 'broken' | 'fullFailed' | 'accessFailed' | 'accessUnsupported' | 'stalled';

function progressText(event: Exclude<RecorderEvent, { readonly kind: Warning }>): string {
  switch (event.kind) {
    case 'begun':
      return `Recording every change after revision ${event.revision}`;
    case 'continued':
      return `Continuing after revision ${event.revision}`;
    case 'full':
      return `Full backup at revision ${event.revision}, ${formatSize(event.sizeBytes)}`;
    case 'access':
      return `Users and roles recorded at revision ${event.revision}`;
    case 'removed':
      return `Old files deleted: ${event.names.length}`;
    case 'recovered':
      return 'The cluster is responding again';
    default:
      return unreachable(event);
  }
}
