/**
 * Emulates a memory limit: processes read it from `process.constrainedMemory()`, and are
 * killed when their anonymous memory exceeds it.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { threadLimitBytesMin } from '@quorate/runtime';
import { onTestFinished } from 'vitest';

/** Returns the smallest limit that the manual allows for a member. */
export function smallestLimitBytes(hasThread: boolean): number {
  return hasThread ? threadLimitBytesMin : 256_000_000;
}

/** Returns the environment variables of a limited process. */
export function limitedEnv(limitBytes: number): Record<string, string> {
  return {
    NODE_OPTIONS: `--max-old-space-size=256 --require "${join(import.meta.dirname, 'emulated-limit.pnp.cjs')}"`,
    QUORATE_EMULATED_LIMIT_BYTES: String(limitBytes),
  };
}

/** Kills processes that exceed the limit. Returns their peak memory in MB, and keeps it current. */
export function enforceLimit(
  processes: readonly { readonly pid?: number | undefined }[],
  limitBytes: number,
): number[] {
  const peaks = processes.map(() => 0);
  const sampler = setInterval(() => {
    for (const [i, { pid }] of processes.entries()) {
      const bytes = anonymousBytes(pid);
      peaks[i] = Math.max(peaks[i]!, Math.round(bytes / 1e6));
      if (bytes > limitBytes) process.kill(pid!, 'SIGKILL');
    }
  }, 10);
  onTestFinished(() => clearInterval(sampler));
  return peaks;
}

/** Returns the memory of a process that the kernel cannot reclaim, or 0 if it is not running. */
function anonymousBytes(pid: number | undefined): number {
  try {
    return Number(/^RssAnon:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1] ?? 0) * 1024;
  } catch {
    return 0;
  }
}
