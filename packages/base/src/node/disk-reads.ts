/** Tells whether this process reads from disk or only from the page cache. */
import { resourceUsage } from 'node:process';

/** Returns a number that grows when this process reads from disk. Some file systems count only the page faults. */
export function processDiskReads(): number {
  const { fsRead, majorPageFault } = resourceUsage();
  return fsRead + majorPageFault;
}
