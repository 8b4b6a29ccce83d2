/** Monitors the disk space and the certificates of a member that has no server to do so. */
import { watchCertificateDates } from './serving/certificate-dates.ts';
import { DiskSpace } from './serving/disk-space.ts';
import type { HostWatchOptions } from './serving/host-watch.ts';

/** Resolves after the first check, with a function that stops monitoring. */
export async function watchFiles(segmentBytes: number, options: Omit<HostWatchOptions, 'logger'>): Promise<() => void> {
  // The member itself warns about the size of its store.
  const disk = new DiskSpace({ ...options, sizes: () => ({ segmentBytes, storeBytes: 0, storeInUseBytes: 0 }) });
  await disk.start();
  const stopCertificates = watchCertificateDates(options.keyPairs, options);
  return () => {
    disk.stop();
    stopCertificates();
  };
}
