/** Finds and stops child processes, and reads the memory and disk space that a process uses. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** Memory use of a process in bytes, as reported by Linux. */
export interface Memory {
  readonly resident: number;
  /**
   * Resident memory that is not file-backed, mainly heaps. The rest is mapped store and executable
   * pages, which the kernel can reclaim.
   */
  readonly anonymous: number;
  /** Peak resident set size. */
  readonly peak: number;
}

/** Unit of the `blocks` field of stat, in bytes. */
const statBlockBytes = 512;

/** Kills the processes that are still running, and waits for them to exit. */
export async function killAll(children: readonly ChildProcess[]): Promise<void> {
  await Promise.all(
    children.map(async (child) => {
      if (child.exitCode !== null || child.signalCode !== null) return;
      const exited = once(child, 'exit');
      child.kill('SIGKILL');
      await exited;
    }),
  );
}

/** Returns the running children of a process. */
export function childrenOf(parent: number): number[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger);
  return pids.filter((pid) => {
    try {
      const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
      const [state, parentPid] = stat.slice(stat.lastIndexOf(') ') + 2).split(' ');
      return state !== 'Z' && Number(parentPid) === parent;
    } catch {
      // It has exited since the directory was listed.
      return false;
    }
  });
}

export function memoryOf(pid: number): Memory {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const bytes = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(status)![1]) * 1024;
  return { resident: bytes('VmRSS'), anonymous: bytes('RssAnon'), peak: bytes('VmHWM') };
}

/** Returns the disk space allocated to all files below `directory`, or only to those named `fileName`. */
export function diskBytesOf(directory: string, fileName?: string): number {
  let bytes = 0;
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) bytes += diskBytesOf(path, fileName);
    // A WAL segment or temporary file may have been deleted since the directory was listed.
    else if (fileName === undefined || entry.name === fileName)
      bytes += (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * statBlockBytes;
  }
  return bytes;
}
