/**
 * The memory limit at which the kernel kills this process. `process.constrainedMemory()` alone is
 * not enough: it also reports soft limits, and misses those of parent cgroups.
 */
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import nodeProcess from 'node:process';

export interface MemoryLimitSources {
  /** Returns the text of a file, or undefined if it cannot be read. */
  read(path: string): string | undefined;
  constrainedMemory(): number | undefined;
}

const cgroupV1 = { root: '/sys/fs/cgroup/memory', hard: 'memory.limit_in_bytes', soft: 'memory.soft_limit_in_bytes' };
const cgroupV2 = { root: '/sys/fs/cgroup', hard: 'memory.max', soft: 'memory.high' };

/**
 * Returns the lowest hard limit in the cgroup hierarchy in bytes, or undefined if there is none.
 */
export function memoryLimitBytes({ read, constrainedMemory }: MemoryLimitSources = host): number | undefined {
  const groups = read('/proc/self/cgroup') ?? '';
  const v1Path = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m.exec(groups)?.[1];
  const files = v1Path === undefined ? cgroupV2 : cgroupV1;
  const hard: number[] = [];
  const soft: number[] = [];
  // A container may have its own cgroup mounted at the root, so some directories can be missing.
  for (const directory of ancestorsOf(v1Path ?? /^0::(.*)$/m.exec(groups)?.[1] ?? '/')) {
    const file = (name: string): string => read(posix.join(files.root, directory, name)) ?? '';
    hard.push(Number(file(files.hard)));
    soft.push(Number(file(files.soft)));
    // Version 1 also reports the limits of parents that are not mounted.
    if (files === cgroupV1) hard.push(Number(/^hierarchical_memory_limit (\d+)$/m.exec(file('memory.stat'))?.[1]));
  }
  const reported = constrainedMemory() ?? 0;
  if (!soft.includes(reported)) hard.push(reported);
  // Without a limit, a value is missing, 0, `max` or impossibly large.
  const limits = hard.filter((bytes) => bytes > 0 && bytes <= Number.MAX_SAFE_INTEGER);
  return limits.length === 0 ? undefined : Math.min(...limits);
}

function ancestorsOf(path: string): string[] {
  const normal = posix.resolve('/', path);
  return normal === '/' ? [normal] : [normal, ...ancestorsOf(posix.dirname(normal))];
}

const host: MemoryLimitSources = {
  read: (path) => {
    try {
      return readFileSync(path, 'latin1');
    } catch {
      // Only Linux has cgroups, and each level has only the files of its controllers.
      return undefined;
    }
  },
  constrainedMemory: () => nodeProcess.constrainedMemory?.(),
};
