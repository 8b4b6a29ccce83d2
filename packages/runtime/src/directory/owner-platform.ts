/**
 * What differs between operating systems in locking and sharing a data directory. See
 * docs/internals/directory-lock.md for the invariants.
 */
import { platform } from 'node:os';

/** An open(2) call that succeeds for only one descriptor at a time. */
export interface ExclusiveOpen {
  /** The file to open, relative to the data directory. Undefined for the directory itself. */
  readonly file: string | undefined;
  /** libuv's UV_FS_O_EXLOCK, which Node.js passes through but does not export, and related flags. */
  readonly flags: number;
  /** The error code while another descriptor is open. */
  readonly busyCode: string;
}

export interface OwnerPlatform {
  /** Undefined if the directory is locked with flock(2) instead. */
  readonly exclusiveOpen: ExclusiveOpen | undefined;
  /** Maximum length of a socket file's path (unix(7)), or 0 if Node.js supports no socket files. */
  readonly socketBytesMax: number;
  /** The prefix of socket addresses that have no file. Undefined if there are none. */
  readonly namePrefix: string | undefined;
  /** Whether such addresses are visible outside their container. */
  readonly isNameHostWide: boolean;
  /** The prefix of the named pipe through which a directory is shared. Undefined if a socket file is used. */
  readonly pipePrefix: string | undefined;
  /** Whether /proc describes processes and their descriptors. */
  readonly hasProc: boolean;
  /** False if the mode bits that Node.js reports are synthetic. */
  readonly hasModeBits: boolean;
  /** Error codes of replacing a file that another process is reading. */
  readonly inUseCodes: readonly string[];
}

/** The directory that holds the files of the lock. */
export const lockDirectoryName = 'lock.tmp';

const pipePrefix = '\\\\.\\pipe\\';

const unix: OwnerPlatform = {
  exclusiveOpen: undefined,
  socketBytesMax: 103,
  namePrefix: undefined,
  isNameHostWide: true,
  pipePrefix: undefined,
  hasProc: false,
  hasModeBits: true,
  inUseCodes: [],
};

const platforms: Partial<Record<NodeJS.Platform, OwnerPlatform>> = {
  // Abstract socket names are scoped to a network namespace.
  linux: { ...unix, socketBytesMax: 107, namePrefix: '\0', isNameHostWide: false, hasProc: true },
  // O_EXLOCK and O_NONBLOCK, from sys/fcntl.h.
  darwin: { ...unix, exclusiveOpen: { file: undefined, flags: 0x20 | 0x4, busyCode: 'EAGAIN' } },
  win32: {
    // Other programs cannot read this file. File watchers, such as Vite's, would fail on it, but ignore a name that ends in ~.
    exclusiveOpen: { file: `${lockDirectoryName}/held~`, flags: 0x1000_0000, busyCode: 'EBUSY' },
    socketBytesMax: 0,
    namePrefix: pipePrefix,
    isNameHostWide: true,
    pipePrefix,
    hasProc: false,
    hasModeBits: false,
    inUseCodes: ['EPERM', 'EBUSY', 'ENOTEMPTY'],
  },
};

export function ownerPlatform(system: NodeJS.Platform = platform()): OwnerPlatform {
  return platforms[system] ?? unix;
}
