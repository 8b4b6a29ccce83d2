/** Creates the runtime of a member on Node.js, on disk or in memory. */
import { MemoryBackendFactory } from '@quorate/backend';
import { type Clock, MemoryDisk, noCrashPoints } from '@quorate/base';
import { type DataDir, nodeRandom, nodeRuntime, ThreadedPasswords } from '@quorate/runtime';
import type { MemberMemory, PeerTransport, Runtime } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import type { MemberLogs } from './logger.ts';
import type { OpenOptions } from './options.ts';
import type { MemberEnvironment } from './replicas/platform.ts';

/** A member's environment, with the resources that the platform has acquired for it. */
interface RuntimeParts extends MemberEnvironment {
  readonly peers: PeerTransport;
  readonly memory: MemberMemory | undefined;
}

export function diskRuntime(dataDir: DataDir, options: OpenOptions, { logs, ...parts }: RuntimeParts): Runtime {
  const runtime = nodeRuntime({
    ...parts,
    dataDir,
    walDir: undefined,
    crash: noCrashPoints,
    // Through a client port, an operator can still save the data of a deleted directory.
    stopsIfDeleted: (options.listenClientUrls ?? []).length === 0,
    logger: logs.logger,
    notices: logs.notices,
    quotaBytes: options.tuning?.quotaBackendBytes,
    hasIoThreads: options.thread === true,
  });
  return {
    ...runtime,
    spaceNotices: noticesOf(logs),
    limitsToDisk: true,
  };
}

export function memoryRuntime(clock: Clock, { logs, ...parts }: RuntimeParts): Runtime {
  return {
    ...parts,
    logger: logs.logger,
    spaceNotices: noticesOf(logs),
    clock,
    random: nodeRandom,
    disk: new MemoryDisk(),
    backends: new MemoryBackendFactory(),
    crash: noCrashPoints,
    checksum: crc32c,
    passwords: new ThreadedPasswords(),
  };
}

function noticesOf({ notices: logger }: MemberLogs): NonNullable<Runtime['spaceNotices']> {
  const advice = {
    compact: () => 'await db.compact()',
    defragment: 'await db.maintenance.defragment()',
    disarm: 'await db.compact()',
    quota: 'tuning.quotaBackendBytes',
    automatic: 'tuning.autoCompaction',
  };
  return { logger, advice };
}
