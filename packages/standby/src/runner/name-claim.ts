/**
 * Whether this runner is the only one of its name in the network that its addresses belong to. The
 * store cannot tell: a runner that has just been killed is in its group until its lease ends.
 */
import { createServer } from 'node:net';

/**
 * Holds the name until this process ends, however it ends. False when another process has it, or
 * when that cannot be found out.
 */
export function claimName(group: string, name: string): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(false));
    // The zero makes it a name in the network namespace, without a file.
    server.listen({ path: `\0kvctl-standby/${group}/${name}`, exclusive: true }, () => resolve(true));
    server.unref();
  });
}
