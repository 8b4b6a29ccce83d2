/**
 * Everything that a member needs from its environment: clock, disk, network and so on. Production
 * code implements it on Node.js, and the simulator on virtual time, network and disks.
 */

import type { Release } from '@quorate/apply';
import type { BackendFactory, PinnedRows } from '@quorate/backend';
import type { Clock, CrashPoints, Disk, Logger, Meter, Problems, Random } from '@quorate/base';
import type { ChangeListener, RowList, WantedRows } from '@quorate/mvcc';
import type { MemberMemory } from './common/member-memory.ts';
import type { SettingNames } from './common/setting-names.ts';
import type { StartError } from './common/start-error.ts';
import type { PeerTransport } from './peers/peer-transport.ts';

/** Hashes and verifies passwords with bcrypt, off the serving thread. */
export interface PasswordHasher {
  /** Returns the hash in bcrypt's standard format, `$2b$10$…`. */
  hash(password: string, cost: number): Promise<string>;
  matches(password: string, hash: string): Promise<boolean>;
}

/** The claims of a signed auth token. */
export interface TokenClaims {
  readonly username: string;
  /** The auth revision at which the token was signed. */
  readonly revision: number;
}

/** Signs and verifies JSON Web Tokens. */
export interface TokenSigner {
  /** Signs a token. Rejects with KvError verifyOnlyKey if there is no private key. */
  sign(claims: TokenClaims): Promise<string>;
  /**
   * Resolves with the claims and their wall-clock expiry time, or with undefined if the token is
   * invalid.
   */
  verify(token: string): Promise<(TokenClaims & { readonly endsAtMs: number }) | undefined>;
}

/** Worker threads that read and encode the rows of large range responses. */
export interface ListThreads {
  /**
   * Whether a worker is available. The first call starts one, which takes a while. Until then, or
   * if workers are unsupported, ranges are read on the member's own thread.
   */
  areReady(): boolean;
  /**
   * Queues a read of `wanted` from the file that `lend` returns when the read starts. `done` is
   * always called asynchronously, with undefined if `lend` returned no file or the worker failed.
   */
  read(wanted: WantedRows, lend: () => PinnedRows | undefined, done: (list: RowList | undefined) => void): void;
  /** Terminates the workers. Pending reads complete with undefined. */
  close(): Promise<void>;
}

/** A small piece of text that survives restarts. */
export interface PersistentText {
  /** Returns the last saved text, or undefined if there is none. */
  load(): string | undefined;
  save(text: string): void;
}

/** Advice for a full store, phrased for the application that runs the member. */
export interface SpaceAdvice {
  /** Returns the command that compacts up to `revision` and disarms the alarm if it is active. */
  readonly compact: (revision: number, isAlarmed: boolean) => string;
  /** The command that defragments the store. */
  readonly defragment: string;
  /** The command that disarms the NOSPACE alarm. */
  readonly disarm: string;
  /** Name of the setting that controls the quota. */
  readonly quota: string;
  /** Name of the setting that enables automatic compaction. */
  readonly automatic: string;
}

export interface Runtime {
  readonly clock: Clock;
  readonly random: Random;
  /** File system rooted at the member's directory. The WAL is in `wal`. */
  readonly disk: Disk;
  /**
   * Whether the free space of {@link disk} limits the store, like a lower quota, and a disk that is
   * full anyway stalls the member instead of being fatal. Default: false.
   */
  readonly limitsToDisk?: boolean | undefined;
  /** Returns a number that grows when the process reads from disk. Default: slow reads count as disk reads. */
  readonly countDiskReads?: (() => number) | undefined;
  /** Opens backends relative to the member's directory. The store is `db`. */
  readonly backends: BackendFactory;
  readonly peers: PeerTransport;
  /**
   * Discovers the current peer URLs of other members, for automatic bootstrap. Rejects if the
   * lookup fails.
   */
  readonly findPeers?: (() => Promise<readonly string[]>) | undefined;
  /** Cancels a startup that is waiting for other members. */
  readonly startSignal?: AbortSignal | undefined;
  /** How long the caller waits for the startup. Default: no limit. */
  readonly startTimeoutMs?: number | undefined;
  /** Returns whether another process is waiting for the data directory, so that closing must be quick. */
  readonly hasSuccessor?: (() => boolean) | undefined;
  /**
   * Receives the warnings of startup and membership that must be visible. Default: {@link logger}.
   */
  readonly startNotices?: Pick<Logger, 'warn'>;
  /** Names of settings and commands in startup errors. Default: those of kvd. */
  readonly settingNames?: SettingNames;
  readonly logger: Logger;
  readonly meter: Meter;
  /** Collects the problems that an operator should know about. Default: a new instance. */
  readonly problems?: Problems | undefined;
  readonly crash: CrashPoints;
  /** Called before each write of log entries. Throws, fatally, if they would not be durable. */
  readonly checkStorage?: (() => void) | undefined;
  /** CRC-32C of `bytes`, continuing from `seed`. Used for rows, the saved key index, snapshots and HashKV. */
  readonly checksum: (bytes: Uint8Array, seed: number) => number;
  readonly passwords: PasswordHasher;
  /** Workers for large ranges. Default: they are read on the member's own thread. */
  readonly listThreads?: ListThreads | undefined;
  /** Sizes the member's buffers and limits its calls. Default: no memory limit. */
  readonly memory?: MemberMemory | undefined;
  /** With the member in a worker thread, returns how long the application has failed to respond. */
  readonly applicationStallMs?: (() => number) | undefined;
  /** The signer for `--auth-token=jwt,…`. If undefined, simple tokens are used. */
  readonly tokenSigner?: TokenSigner | undefined;
  /** Writes one newline-terminated audit log line. If undefined, audit logging is disabled. */
  readonly writeAudit?: ((line: string) => void) | undefined;
  /** Persists the timestamps of past revisions. Default: they are lost on restart. */
  readonly pastRevisions?: PersistentText;
  /** Logger and advice for low-space warnings. Default: {@link logger} and advice for kvd. */
  readonly spaceNotices?: { readonly logger: Logger; readonly advice: SpaceAdvice };
  /**
   * This member's kvd version and features. Default: the current release. Upgrade tests override
   * it.
   */
  readonly release?: Release;
  /**
   * Called with the changes of each transaction when it ends. Used by observers of the whole store,
   * such as the simulator.
   */
  readonly onChanges?: ChangeListener;
  /**
   * Called once when the cluster no longer accepts this member, because it was removed or its data
   * directory was replaced. The host should stop it gracefully, report the reason, and not restart
   * it. Default: {@link onFatal}.
   */
  readonly onRejected?: (error: StartError) => void;
  /**
   * Called once on an unrecoverable error, such as a disk failure or a violated invariant. The
   * process must exit.
   */
  readonly onFatal: (error: unknown) => void;
}
