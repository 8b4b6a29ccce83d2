/** The memory limit of the container in which this process runs. */

/** Returns the limit in bytes, or undefined if there is none. */
export function memoryLimitBytes(): number | undefined {
  // Without a limit, the value is missing, 0 or impossibly large.
  const limitBytes = process.constrainedMemory?.();
  return limitBytes > 0 && limitBytes <= Number.MAX_SAFE_INTEGER ? limitBytes : undefined;
}
