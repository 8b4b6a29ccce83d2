/**
 * The memory limit at which the kernel kills this process, and the use that counts toward it.
 * `process.constrainedMemory()` alone is not enough: it also reports soft limits, and misses those of
 * parent cgroups. `process.availableMemory()` counts the page cache, which holds the store.
 */
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import nodeProcess from 'node:process';

export interface MemoryLimitSources {
  /** Returns the text of a file, or undefined if it cannot be read. */
  read(path: string): string | undefined;
  constrainedMemory(): number | undefined;
}

const cgroupV1 = {
  root: '/sys/fs/cgroup/memory',
  hard: 'memory.limit_in_bytes',
  soft: 'memory.soft_limit_in_bytes',
  anonymous: /^total_rss (\d+)$/m,
};
const cgroupV2 = { root: '/sys/fs/cgroup', hard: 'memory.max', soft: 'memory.high', anonymous: /^anon (\d+)$/m };

interface Limit {
  readonly bytes: number;
  /** Reads the anonymous memory of all processes under the limit. Undefined if its cgroup is unknown. */
  readonly usedBytes?: () => number;
}

/**
 * Returns the lowest hard limit in the cgroup hierarchy in bytes, or undefined if there is none.
 */
export function memoryLimitBytes(sources: MemoryLimitSources = host): number | undefined {
  return lowestLimit(sources)?.bytes;
}

/**
 * Returns a function that measures the memory that counts toward the limit, including that of the
 * container's other processes. It excludes file-backed pages, which the kernel reclaims.
 */
export function memoryUse(sources: MemoryLimitSources = host): () => number {
  const container = lowestLimit(sources)?.usedBytes;
  return () => {
    const kibibytes = /^RssAnon:\s*(\d+) kB$/m.exec(sources.read('/proc/self/status') ?? '')?.[1] ?? 0;
    return Math.max(1024 * Number(kibibytes), container?.() ?? 0);
  };
}

function lowestLimit({ read, constrainedMemory }: MemoryLimitSources): Limit | undefined {
  const groups = read('/proc/self/cgroup') ?? '';
  const v1Path = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m.exec(groups)?.[1];
  const files = v1Path === undefined ? cgroupV2 : cgroupV1;
  const hard: Limit[] = [];
  const soft: number[] = [];
  // A container may have its own cgroup mounted at the root, so some directories can be missing.
  for (const directory of ancestorsOf(v1Path ?? /^0::(.*)$/m.exec(groups)?.[1] ?? '/').reverse()) {
    const file = (name: string): string => read(posix.join(files.root, directory, name)) ?? '';
    const usedBytes = (): number => Number(files.anonymous.exec(file('memory.stat'))?.[1] ?? 0);
    hard.push({ bytes: Number(file(files.hard)), usedBytes });
    soft.push(Number(file(files.soft)));
    // Version 1 also reports the limits of parents that are not mounted.
    if (files === cgroupV1)
      hard.push({ bytes: Number(/^hierarchical_memory_limit (\d+)$/m.exec(file('memory.stat'))?.[1]), usedBytes });
  }
  const reported = constrainedMemory() ?? 0;
  if (!soft.includes(reported)) hard.push({ bytes: reported });
  // Without a limit, a value is missing, 0, `max` or impossibly large. Of equal limits, the outermost wins.
  return hard.filter(({ bytes }) => bytes > 0 && bytes <= Number.MAX_SAFE_INTEGER).sort((a, b) => a.bytes - b.bytes)[0];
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
