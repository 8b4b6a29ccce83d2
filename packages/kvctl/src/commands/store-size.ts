/** The size report of the commands that create a data directory. */
import { defaultQuotaBytes } from '@quorate/quota';
import type { ByteString } from '../text/bytes.ts';
import { formatSize } from '../text/size.ts';

/**
 * Describes the size of a new store, with a warning if the default quota leaves no space for writes.
 * It belongs on standard error, because scripts parse the standard output of these commands.
 */
export function storeSizeText(sizeInUseBytes: number): ByteString {
  const size = `The new store uses ${formatSize(sizeInUseBytes)} (${sizeInUseBytes} bytes)\n`;
  if (sizeInUseBytes < defaultQuotaBytes) return size;
  return (
    `${size}Warning: the store exceeds the default quota of ${defaultQuotaBytes} bytes. Start every member with a ` +
    '--quota-backend-bytes above the size of the store, or the cluster will reject writes.\n'
  );
}
