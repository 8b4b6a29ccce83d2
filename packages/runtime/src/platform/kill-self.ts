/** Terminates the process without running exit handlers, even as PID 1 of a container. */

/** Terminates this process like a crash, without running handlers or flushing. Does not return. */
export function killSelf(): void {
  process.kill(process.pid, 'SIGKILL');
  // Only PID 1 of a container gets here, because Linux ignores a SIGKILL that it sends to itself
  // (pid_namespaces(7)). Exit with 137, the status that shells report for SIGKILL.
  const internals = process as { reallyExit?(code: number): void };
  // Exiting waits for libuv's thread pool, where a DNS lookup can block for 30 seconds.
  if (!process.getActiveResourcesInfo().includes('GetAddrInfoReqWrap')) internals.reallyExit?.(137);
  process.abort();
}
