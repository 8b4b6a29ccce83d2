/**
 * The interface `Runtime`: clock, disk, network and all else that a member gets from its
 * environment. Programs build one on Node.js, the simulator one on virtual time, network and disks;
 * the member behind it is the same code.
 */

import type { Release } from '@quorate/apply';
import type { BackendFactory, PinnedRows } from '@quorate/backend';
import type { Clock, CrashPoints, Disk, Logger, Meter, Problems, Random } from '@quorate/base';
import type { ChangeListener, RowList, WantedRows } from '@quorate/mvcc';
import type { SettingNames } from './common/setting-names.ts';
import type { StartError } from './common/start-error.ts';
import type { PeerTransport } from './peers/peer-transport.ts';

/** bcrypt, away from the thread that serves. */
export interface PasswordHasher {
  /** As bcrypt writes it: `$2b$10$…`. */
  hash(password: string, cost: number): Promise<string>;
  matches(password: string, hash: string): Promise<boolean>;
}

/** The user in a signed token. */
export interface TokenClaims {
  readonly username: string;
  /** The auth revision at which it was signed. */
  readonly revision: number;
}

/** Signs and checks JSON Web Tokens. */
export interface TokenSigner {
  /** Rejects with KvError verifyOnlyKey where there is no private key. */
  sign(claims: TokenClaims): Promise<string>;
  /**
   * Resolves with the claims and the wall-clock time at which they end; with undefined for a token
   * that is not valid.
   */
  verify(token: string): Promise<(TokenClaims & { readonly endsAtMs: number }) | undefined>;
}

/** Other threads, which read and encode the rows of long lists (`RowListEncoder`). */
export interface ListThreads {
  /**
   * Whether one can read now. The first call starts one, which takes a while: until then, and where
   * there can be none, the thread of the member reads lists.
   */
  areReady(): boolean;
  /**
   * Reads rows of the file that `lend` gives when it is their turn. `done` gets undefined when that
   * gives none or the thread failed; it is called later, never at once.
   */
  read(wanted: WantedRows, lend: () => PinnedRows | undefined, done: (list: RowList | undefined) => void): void;
  /** Ends the threads; what they have not read is done with undefined. */
  close(): Promise<void>;
}

/** Where notes are from one process to the next. */
export interface NoteKeeper {
  /** What was kept last; undefined when there is nothing. */
  load(): string | undefined;
  keep(text: string): void;
}

/** What to do against a lack of space, in the words of the program that runs the member. */
export interface SpaceAdvice {
  /** The command that forgets all before `revision` and, when one stands, ends the alarm. */
  readonly compact: (revision: number, isAlarmed: boolean) => string;
  /** The command that ends the alarm. */
  readonly disarm: string;
  /** The setting of the quota. */
  readonly quota: string;
  /** The setting that lets history go by itself. */
  readonly automatic: string;
}

export interface Runtime {
  readonly clock: Clock;
  readonly random: Random;
  /** Root is the member's directory: the WAL lives under `wal`. */
  readonly disk: Disk;
  /** Root is the member's directory: the store is `db`. */
  readonly backends: BackendFactory;
  readonly peers: PeerTransport;
  /**
   * Peer URLs at which others may be found now, for members that find their cluster by themselves.
   * Rejects when that cannot be looked up.
   */
  readonly findPeers?: (() => Promise<readonly string[]>) | undefined;
  /** Aborted to give up a start that waits for other members. */
  readonly startSignal?: AbortSignal | undefined;
  /** Where it is said what such a start waits for. Default: {@link logger}. */
  readonly startNotices?: Pick<Logger, 'warn'>;
  /** Names of settings and commands in startup errors. Default: those of kvd. */
  readonly settingNames?: SettingNames;
  readonly logger: Logger;
  readonly meter: Meter;
  /** Where the member reports what an operator should know. Default: one of its own. */
  readonly problems?: Problems | undefined;
  readonly crash: CrashPoints;
  /** CRC-32C over `bytes`, continued from `seed`: records, snapshots and HashKV. */
  readonly checksum: (bytes: Uint8Array, seed: number) => number;
  readonly passwords: PasswordHasher;
  /** Default: the thread of the member reads lists, too. */
  readonly listThreads?: ListThreads | undefined;
  /** `--auth-token=jwt,…`; undefined: simple tokens. */
  readonly tokenSigner?: TokenSigner | undefined;
  /** Takes the lines of the audit log, each with its end. Undefined: there is none. */
  readonly writeAudit?: ((line: string) => void) | undefined;
  /** Remembers the times of revisions over a restart. Default: a start forgets them. */
  readonly pastRevisions?: NoteKeeper;
  /** Where it is said that space runs out, and what to do. Default: {@link logger}, for kvd. */
  readonly spaceNotices?: { readonly logger: Logger; readonly advice: SpaceAdvice };
  /**
   * The version of this member's kvd and its features. Default: those of this release; another one
   * is for tests of upgrades.
   */
  readonly release?: Release;
  /**
   * Called for every change at the end of its transaction; for watchers of the whole store such as
   * the simulator.
   */
  readonly onChanges?: ChangeListener;
  /**
   * Called once when the cluster does not know this member any more: it was removed, or runs on
   * another data directory than before. The program should stop it in good order, say why, and not
   * start it again. Default: {@link onFatal}.
   */
  readonly onExpelled?: (error: StartError) => void;
  /**
   * Called once when the member can no longer be trusted (disk error, broken invariant). The
   * process must end.
   */
  readonly onFatal: (error: unknown) => void;
}
