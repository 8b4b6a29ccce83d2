/**
 * Detects another runner with the same name in this network namespace. The cluster cannot do that,
 * because a killed runner stays registered until its lease expires.
 */
import { createServer } from 'node:net';

/**
 * Holds the name until this process exits. Resolves to false if another process holds it or the
 * check fails.
 */
export function claimName(group: string, name: string): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(false));
    // The leading NUL selects an abstract socket, which is scoped to the network namespace.
    server.listen({ path: `\0kvctl-standby/${group}/${name}`, exclusive: true }, () => resolve(true));
    server.unref();
  });
}
