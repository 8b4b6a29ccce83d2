/**
 * A TCP load balancer on loopback. It picks a member for each new connection, and never closes an
 * established one, like HAProxy in `mode tcp` or a Kubernetes Service.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

const host = '127.0.0.1';

export class TcpBalancer {
  readonly #server: Server = createServer({ noDelay: true }, (client) => this.#accept(client));
  readonly #sockets = new Set<Socket>();
  #targets: readonly string[] = [];
  #cursor = 0;

  /** Starts a balancer for `targets`, each a local `host:port`. */
  static async to(targets: readonly string[]): Promise<TcpBalancer> {
    const balancer = new TcpBalancer();
    balancer.offer(targets);
    await once(balancer.#server.listen(0, host), 'listening');
    return balancer;
  }

  /** The balancer's address, as `127.0.0.1:<port>`. */
  get endpoint(): string {
    return `${host}:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Sends new connections to `targets` in turn, starting with the first. Without any, it closes them. */
  offer(targets: readonly string[]): void {
    this.#targets = targets;
    this.#cursor = 0;
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #accept(client: Socket): void {
    const target = this.#targets[this.#cursor++ % this.#targets.length];
    if (target === undefined) return void client.destroy();
    const member = connect({ host, port: Number(target.split(':').at(-1)), noDelay: true });
    this.#forward(client, member);
    this.#forward(member, client);
  }

  #forward(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.pipe(to);
    // An error is followed by `close`.
    from.on('error', () => {});
    from.once('close', () => {
      this.#sockets.delete(from);
      to.destroy();
    });
  }
}
