/** What lmdb's stores cannot do on some systems. */
import { arch, endianness, platform } from 'node:os';
import { StorageError } from '@quorate/base';

/** The 32-bit values of `process.arch`. */
const architectures32: ReadonlySet<string> = new Set(['arm', 'ia32', 'mips', 'mipsel', 'ppc', 's390']);

/**
 * Throws StorageError unless Node.js is a 64-bit, little-endian build. lmdb's page numbers have the
 * CPU's word size and byte order, and the page verifier would report any other layout as corruption.
 */
export function assertSupportedPlatform(architecture: string = arch(), byteOrder: 'BE' | 'LE' = endianness()): void {
  const is32Bit = architectures32.has(architecture);
  if (!is32Bit && byteOrder === 'LE') return;
  const reason =
    'a store on disk requires a 64-bit, little-endian build of Node.js, such as x64 or arm64, ' +
    `and this one is ${is32Bit ? '32-bit' : 'big-endian'} (${architecture})`;
  throw new StorageError('data-dir', 'open', reason, {});
}

/**
 * Returns what to run to defragment the store in `dataDir`, or undefined if that works while it is open. On
 * Windows, lmdb opens its files without FILE_SHARE_DELETE, so they cannot be renamed.
 */
export function offlineDefragmentAdvice(dataDir: string): string | undefined {
  if (platform() !== 'win32') return undefined;
  return `kvctl defrag --data-dir "${dataDir}" after stopping every process that uses the store`;
}
