/**
 * A TCP proxy to one member that simulates a network partition: traffic stops, and neither side is
 * notified.
 */
import { once } from 'node:events';
import { type AddressInfo, createConnection, createServer, type Server, type Socket } from 'node:net';

export class CuttableProxy {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  #isCut = false;

  private constructor(targetPort: number) {
    this.#server = createServer((client) => {
      const target = createConnection({ port: targetPort, host: '127.0.0.1' });
      this.#pass(client, target);
      this.#pass(target, client);
    });
  }

  /** Starts a proxy to `target`, a local `host:port`. */
  static async to(target: string): Promise<CuttableProxy> {
    const proxy = new CuttableProxy(Number(target.split(':').at(-1)));
    proxy.#server.listen(0, '127.0.0.1');
    await once(proxy.#server, 'listening');
    return proxy;
  }

  /** The proxy's address, as `127.0.0.1:<port>`. */
  get endpoint(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Blocks all traffic on existing and new connections. */
  cut(): void {
    this.#isCut = true;
    for (const socket of this.#sockets) socket.pause();
  }

  /** Heals the partition. Existing connections are destroyed, and their buffered data is lost. */
  reconnect(): void {
    this.#isCut = false;
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.#server.close();
    this.reconnect();
  }

  #pass(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.on('data', (data) => {
      if (!this.#isCut) to.write(data);
    });
    from.on('error', () => {});
    from.once('close', () => {
      this.#sockets.delete(from);
      to.destroy();
    });
    if (this.#isCut) from.pause();
  }
}
