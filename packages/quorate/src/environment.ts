/** Sets up an embedded member's storage, on disk or in memory, and its peer transport. */
import { existsSync } from 'node:fs';
import { rmdir } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { MemoryBackendFactory } from '@quorate/backend';
import { type Clock, MemoryDisk, type Meter, noCrashPoints } from '@quorate/base';
import { acquireDataDir, type DataDir, nodeClock, nodeRandom, nodeRuntime, ThreadedPasswords } from '@quorate/runtime';
import { etcdVersion, GrpcPeerTransport, type PeerTransport, type Runtime, type StartError } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import type { MemberLogs } from './logger.ts';
import { advertisedPeerUrlsOf, listenPeerUrlsOf, type OpenOptions, peerSecretOf } from './options.ts';
import { peerTlsOf } from './ports.ts';

/** Next.js evaluates a module in several build workers, and again after each change. */
const openOnceAdvice =
  'with Next.js or hot reloading, open it on first use instead of at import time: globalThis.db ??= open(options)';

export interface EnvironmentOptions {
  readonly logs: MemberLogs;
  readonly meter: Meter;
  readonly onRejected: (error: StartError) => void;
  readonly onFatal: (error: unknown) => void;
}

export interface Environment {
  readonly runtime: Runtime;
  /** The data directories. An in-memory member has none. */
  readonly directories: readonly string[];
  /** Releases the data directory. */
  release(): Promise<void>;
  /** Releases the data directory after a failed startup, and removes it if it is new and empty. */
  abandon(): Promise<void>;
}

/**
 * Locks the data directory, if any, and binds the peer URLs. Rejects with StorageError or
 * StartError.
 */
export async function createEnvironment(options: OpenOptions, environment: EnvironmentOptions): Promise<Environment> {
  if (options.inMemory === true) {
    const peers = await peersOf(options, environment);
    const nothing = (): Promise<void> => Promise.resolve();
    return {
      runtime: memoryRuntime(options.clock ?? nodeClock, peers, environment),
      directories: [],
      release: nothing,
      abandon: nothing,
    };
  }
  const path = resolve(options.dataDir);
  const made = missingDirectories(path);
  const directory = await acquireDataDir(path, nodeClock, undefined, openOnceAdvice);
  const abandon = async (): Promise<void> => {
    await directory.release();
    await removeEmpty(made);
  };
  try {
    return { ...(await onDisk(options, environment, directory)), abandon };
  } catch (error) {
    await abandon();
    throw error;
  }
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

async function onDisk(
  options: OpenOptions,
  environment: EnvironmentOptions,
  directory: DataDir,
): Promise<Omit<Environment, 'abandon'>> {
  const { logs, ...rest } = environment;
  const peers = await peersOf(options, environment);
  const place = { dataDir: directory, walDir: undefined, crash: noCrashPoints };
  const runtime = nodeRuntime({ ...rest, ...place, logger: logs.logger, peers });
  return {
    runtime: { ...runtime, spaceNotices: noticesOf(logs) },
    directories: [directory.path],
    release: () => directory.release(),
  };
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

async function peersOf(options: OpenOptions, { logs, meter }: EnvironmentOptions): Promise<PeerTransport> {
  if (options.cluster === undefined) return standaloneTransport();
  const listenUrls = listenPeerUrlsOf(options);
  const advertiseUrls = advertisedPeerUrlsOf(options);
  const peers = new GrpcPeerTransport({
    listenUrls,
    advertiseUrls,
    tls: peerTlsOf(options.cluster),
    secret: peerSecretOf(options),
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
