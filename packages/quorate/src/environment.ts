/** Sets up an embedded member's storage, on disk or in memory, and its peer transport. */
import { existsSync } from 'node:fs';
import { rmdir } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { MemoryBackendFactory } from '@quorate/backend';
import { type Clock, MemoryDisk, type Meter, noCrashPoints } from '@quorate/base';
import type { ServiceMethod } from '@quorate/rpc';
import { acquireDataDir, type DataDir, nodeClock, nodeRandom, nodeRuntime, ThreadedPasswords } from '@quorate/runtime';
import { etcdVersion, GrpcPeerTransport, type PeerTransport, type Runtime, type StartError } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import type { MemberLogs } from './logger.ts';
import { advertisedPeerUrlsOf, listenPeerUrlsOf, type OpenOptions, peerSecretOf } from './options.ts';
import { peerTlsOf } from './ports.ts';

/** Next.js evaluates a module in several build workers, and again after each change. */
const sharingAdvice =
  'to use it from several processes, pass shared: true to every open(), or set listenClientUrls and connect the ' +
  'others with a Client; with Next.js or hot reloading, also open it on first use instead of at import time: ' +
  'globalThis.db ??= open(options)';

export interface EnvironmentOptions {
  readonly logs: MemberLogs;
  readonly meter: Meter;
  readonly onRejected: (error: StartError) => void;
  readonly onFatal: (error: unknown) => void;
  /** Further methods for the peer port. */
  readonly peerMethods?: readonly ServiceMethod[] | undefined;
}

/** A data directory that `open` has locked. */
export interface LockedDirectory {
  readonly directory: DataDir;
  /** Releases the directory after a failed startup, and removes it if it is new and empty. */
  abandon(): Promise<void>;
}

/** Locks the data directory, creating it if necessary. Rejects with StorageError. */
export async function lockDirectory(dataDir: string): Promise<LockedDirectory> {
  const path = resolve(dataDir);
  const made = missingDirectories(path);
  const directory = await acquireDataDir(path, nodeClock, undefined, sharingAdvice);
  const abandon = async (): Promise<void> => {
    await directory.release();
    await removeEmpty(made);
  };
  return { directory, abandon };
}

/**
 * Creates the runtime of a member in `directory`, or in memory without one, and binds its peer
 * URLs. Rejects with StartError.
 */
export async function createRuntime(
  options: OpenOptions,
  directory: DataDir | undefined,
  environment: EnvironmentOptions,
): Promise<Runtime> {
  const peers = await peersOf(options, environment);
  if (directory === undefined) return memoryRuntime(options.clock ?? nodeClock, peers, environment);
  const { logs, ...rest } = environment;
  const storage = { dataDir: directory, walDir: undefined, crash: noCrashPoints };
  return { ...nodeRuntime({ ...rest, ...storage, logger: logs.logger, peers }), spaceNotices: noticesOf(logs) };
}

/** Returns the directories that must be created for `path` to exist, innermost first. */
function missingDirectories(path: string): string[] {
  const missing: string[] = [];
  for (let at = path; !existsSync(at); at = dirname(at)) missing.push(at);
  return missing;
}

async function removeEmpty(directories: readonly string[]): Promise<void> {
  try {
    for (const directory of directories) await rmdir(directory);
  } catch {
    // The directory is not empty, so keep it.
  }
}

function memoryRuntime(clock: Clock, peers: PeerTransport, { logs, ...environment }: EnvironmentOptions): Runtime {
  return {
    ...environment,
    logger: logs.logger,
    spaceNotices: noticesOf(logs),
    clock,
    random: nodeRandom,
    disk: new MemoryDisk(),
    backends: new MemoryBackendFactory(),
    peers,
    crash: noCrashPoints,
    checksum: crc32c,
    passwords: new ThreadedPasswords(),
  };
}

function noticesOf({ notices: logger }: MemberLogs): NonNullable<Runtime['spaceNotices']> {
  const advice = {
    compact: () => 'await db.compact()',
    disarm: 'await db.compact()',
    quota: 'tuning.quotaBackendBytes',
    automatic: 'tuning.autoCompaction',
  };
  return { logger, advice };
}

async function peersOf(options: OpenOptions, { logs, meter, peerMethods }: EnvironmentOptions): Promise<PeerTransport> {
  if (options.cluster === undefined) return standaloneTransport();
  const listenUrls = listenPeerUrlsOf(options);
  const advertiseUrls = advertisedPeerUrlsOf(options);
  const peers = new GrpcPeerTransport({
    listenUrls,
    advertiseUrls,
    tls: peerTlsOf(options.cluster),
    secret: peerSecretOf(options),
    methods: peerMethods,
    clientCaFile: options.trustedCaFile,
    clock: nodeClock,
    logger: logs.peers,
    meter,
    version: etcdVersion,
  });
  await peers.listen();
  return peers;
}

/** Returns a transport for a standalone member. It does not listen, and reaches no peer. */
function standaloneTransport(): PeerTransport {
  const unavailable = (): Promise<never> => Promise.reject(new Error('this member was opened without a cluster'));
  return {
    start: () => Promise.resolve(),
    fetchInfo: unavailable,
    fetchState: unavailable,
    setPeers: () => {},
    send: () => {},
    takesRequests: () => false,
    sendSnapshot: unavailable,
    forwardLease: unavailable,
    forwardPromote: unavailable,
    fetchHash: unavailable,
    connectedSinceMs: () => undefined,
    versionOf: () => undefined,
    programOf: () => undefined,
    stop: () => Promise.resolve(),
  };
}
