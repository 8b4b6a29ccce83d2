/**
 * `defrag`: returns unused store space to the file system, for running members or a stopped one.
 */
import { StorageError, silentLogger } from '@quorate/base';
import { errorText } from '@quorate/client/internal';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, stringFlag } from '../flags.ts';
import type { Terminal } from '../io.ts';
import { explain, type Session, withSession } from '../session.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { formatDuration } from '../text/duration.ts';
import { endpointsOf } from './endpoint.ts';

export const defragCommand: Command = command({
  name: 'defrag',
  isLong: true,
  summary: 'Returns unused storage space to the file system',
  more: `Defragments the endpoints one at a time. Members keep serving clients while they defragment. There
is no timeout unless --command-timeout is set. With --data-dir, no endpoint is contacted: the
member must be stopped, or run in an application that opened the directory with shared: true.
A member on Windows must be stopped.
`,
  flags: {
    cluster: booleanFlag({ help: 'use the endpoints of all cluster members' }),
    dataDir: stringFlag({
      argument: 'directory',
      help: 'defragment this data directory',
    }),
  },
  run: async ({ flags: { cluster, dataDir }, line, terminal }) => {
    if (dataDir === '') return withSession({ terminal, line }, (session) => defragmentMembers(session, cluster));
    if (cluster) terminal.err('Warning: --cluster has no effect with --data-dir. Run this command on each host.\n');
    try {
      await defragmentFiles(terminal, dataDir);
    } catch (error) {
      const isLocked = error instanceof StorageError && error.verb === 'lock';
      if (!isLocked || !(await hasSocket(dataDir))) throw error;
      await withSession({ terminal, line, dataDir }, (session) => defragmentMembers(session, false));
    }
  },
});

/** Checks whether the directory's current owner has opened it with `shared: true`. */
async function hasSocket(dataDir: ByteString): Promise<boolean> {
  const { SocketPath } = await import('@quorate/runtime');
  try {
    const socket = new SocketPath(toText(dataDir));
    return await socket.exists().finally(() => socket.close());
  } catch (error) {
    if (error instanceof StorageError) return false;
    throw error;
  }
}

async function defragmentFiles(terminal: Terminal, dataDir: ByteString): Promise<void> {
  const { clock } = terminal.io;
  const startedMs = clock.nowMs();
  const { defragmentDataDir } = await import('@quorate/runtime');
  const { sizeBytesBefore, sizeBytes } = await defragmentDataDir({ dataDir: toText(dataDir), logger: silentLogger });
  const took = formatDuration(clock.nowMs() - startedMs);
  terminal.out(
    `Finished defragmenting directory[${dataDir}]. ${sizeBytesBefore} bytes before, ${sizeBytes} after. took ${took}\n`,
  );
}

/**
 * Defragments the members one at a time. A failure is reported, and the remaining members are still
 * processed.
 */
async function defragmentMembers(session: Session, isCluster: boolean): Promise<void> {
  const { terminal, client } = session;
  const { clock } = terminal.io;
  let failures = 0;
  for (const endpoint of await endpointsOf(session, isCluster)) {
    const startedMs = clock.nowMs();
    const took = (): ByteString => `took ${formatDuration(clock.nowMs() - startedMs)}`;
    const member = `etcd member[${fromText(endpoint)}]`;
    try {
      // Defragmentation has no deadline, so check first that the member is reachable.
      await client.maintenance.status(endpoint, session.call);
      await client.maintenance.defragment(endpoint, session.longCall);
      terminal.out(`Finished defragmenting ${member}. ${took()}\n`);
    } catch (error) {
      failures++;
      explain(terminal, error);
      terminal.err(`Failed to defragment ${member}. ${took()}. (${fromText(errorText(error))})\n`);
    }
  }
  if (failures > 0) throw new ExitError(Exit.error, '');
}
