/**
 * `snapshot save`: a backup of one member, to the standard output or in a file, which
 * `client/src/snapshot-file.ts` writes. The tools of etcd take it, too.
 */
import { receiveSnapshot, type SavedSnapshot, saveSnapshot } from '@quorate/client/internal';
import type { SnapshotResponse } from '@quorate/proto';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { untilInterrupted } from '../interrupt.ts';
import type { Terminal } from '../io.ts';
import { orFail, type Session, withSession } from '../session.ts';
import { fromText } from '../text/bytes.ts';
import { formatSize } from '../text/size.ts';
import { oneFile } from './one-file.ts';

/** Names of the standard output: as a file, it would be replaced by one. */
const outputNames: readonly string[] = ['-', '/dev/stdout'];

export const saveCommand: Command = command({
  name: 'save',
  isLong: true,
  usage: '<filename>',
  summary: 'Downloads a snapshot from one member',
  more: `There is no timeout unless --command-timeout is set. Never overwrites an existing file. With - as
the filename, writes to standard output; the snapshot is complete only if the exit code is 0.
`,
  run: async ({ args, line, terminal }) => {
    const path = oneFile(args, 'snapshot save expects one argument');
    // Every failure has the same exit code, also that of a login.
    await withSession({ terminal, line, logsIn: false }, (session) =>
      orFail(session, save(session, path), { code: Exit.interrupted }),
    );
  },
});

async function save({ client, call, longCall, terminal }: Session, path: string): Promise<void> {
  const [endpoint, ...more] = client.endpoints;
  if (endpoint === undefined || more.length > 0) {
    const list = fromText(client.endpoints.join(' '));
    throw new ExitError(Exit.interrupted, `snapshot must be requested to one selected node, not multiple [${list}]`);
  }
  // The stream has no deadline, so the member's status is requested first: it fails if there is no
  // member.
  await client.maintenance.status(endpoint, call);
  await untilInterrupted(terminal, async (signal) => {
    const fetch = (): AsyncIterable<SnapshotResponse> => client.maintenance.snapshot({ ...longCall, endpoint, signal });
    const saved = await writeSnapshotTo(terminal, path, fetch);
    if (saved !== undefined) tell(terminal, path, saved);
  });
}

/**
 * Writes a backup to a file or, for `-`, to the standard output, where nothing else goes; then it
 * returns undefined. Throws ExitError when that is a terminal.
 */
export async function writeSnapshotTo(
  terminal: Terminal,
  path: string,
  fetch: () => AsyncIterable<SnapshotResponse>,
): Promise<SavedSnapshot | undefined> {
  const onBytes = (sizeBytes: number): void => terminal.progress?.tell(formatSize(sizeBytes));
  if (!outputNames.includes(path)) return saveSnapshot(path, fetch, onBytes);
  if (terminal.io.stdout.isTTY === true) {
    throw new ExitError(Exit.badArgs, 'cannot write a backup to a terminal: redirect the output, or specify a file');
  }
  await receiveSnapshot(fetch(), (bytes) => terminal.outBytes(bytes), onBytes);
  return undefined;
}

function tell(terminal: Terminal, wanted: string, { path, version }: SavedSnapshot): void {
  terminal.out(`Snapshot saved at ${fromText(path)}\n`);
  if (version !== '') terminal.out(`Server version ${fromText(version)}\n`);
  if (path !== wanted) terminal.err(`Warning: the file could not be renamed to ${fromText(wanted)}\n`);
}
