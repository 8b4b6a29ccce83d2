/**
 * Divides a container's memory limit among the buffers that grow with the write rate. Together they
 * get less than a quarter of it, because each leaves copies behind until the next garbage
 * collection, and Node.js and the key index need the rest.
 */

/** Upper bounds in bytes. Each component also has its own default, and uses the smaller one. */
export interface MemoryBudget {
  /** Applied entries that the log keeps in memory. */
  readonly logWindowBytes: number;
  /** Staged rows that trigger a store commit. Apply pauses at four times as much. */
  readonly stagedBytes: number;
  /** Committed entries that are waiting to be applied. Beyond this, the log stops growing. */
  readonly backlogBytes: number;
  /** A single response. */
  readonly responseBytes: number;
}

/**
 * Requests and responses get at least their share of this limit, below which Node.js cannot run.
 */
const callLimitBytesMin = 64 * 1024 * 1024;

export function memoryBudget(limitBytes: number = Number.POSITIVE_INFINITY): MemoryBudget {
  const callLimitBytes = Math.max(limitBytes, callLimitBytesMin);
  return {
    logWindowBytes: limitBytes / 16,
    stagedBytes: limitBytes / 128,
    backlogBytes: limitBytes / 32,
    responseBytes: callLimitBytes / 8,
  };
}
