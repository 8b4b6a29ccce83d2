/** Tells whether this process reads from disk or only from the page cache. */
import nodeProcess from 'node:process';

/** Returns a number that grows when this process reads from disk. Some file systems count only the page faults. */
export function processDiskReads(): number {
  // Older releases of Deno have no such function.
  const { fsRead = 0, majorPageFault = 0 } = nodeProcess.resourceUsage?.() ?? {};
  return fsRead + majorPageFault;
}

/** Returns a number that grows when this process reads from disk through a memory map, but not through `read`. */
export function processMajorFaults(): number {
  return nodeProcess.resourceUsage?.().majorPageFault ?? 0;
}
