/** A loopback DNS server with fixed SRV records, and a resolver that queries only that server. */
import { createSocket, type Socket } from 'node:dgram';
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';

/** SRV targets by name. `broken` makes the server respond with SERVFAIL. */
export type Zone = Readonly<Record<string, readonly (readonly [host: string, port: number])[] | 'broken'>>;

const srvType = 33;
const headerBytes = 12;

export class NameServer {
  readonly #socket: Socket;

  static async open(zone: Zone): Promise<NameServer> {
    const socket = createSocket('udp4');
    socket.on('message', (query, { port, address }) => socket.send(respond(query, zone), port, address));
    socket.bind(0, '127.0.0.1');
    await once(socket, 'listening');
    return new NameServer(socket);
  }

  private constructor(socket: Socket) {
    this.#socket = socket;
  }

  resolver(): Resolver {
    const resolver = new Resolver({ timeout: 5_000 });
    resolver.setServers([`127.0.0.1:${this.#socket.address().port}`]);
    return resolver;
  }

  /** A Node.js option that makes a process query only this server. */
  get nodeOption(): string {
    const code = `
      import { Resolver } from 'node:dns/promises';
      const known = new WeakSet();
      for (const name of ['resolveSrv', 'resolve4', 'resolve6']) {
        const ask = Resolver.prototype[name];
        Resolver.prototype[name] = function (host) {
          if (!known.has(this)) this.setServers(['127.0.0.1:${this.#socket.address().port}']);
          known.add(this);
          return ask.call(this, host);
        };
      }`;
    return `--import=data:text/javascript;base64,${Buffer.from(code).toString('base64')}`;
  }

  close(): void {
    this.#socket.close();
  }
}

/** Builds the response to a query, per RFC 1035 section 4.1 and RFC 2782. */
function respond(query: Buffer, zone: Zone): Buffer {
  const labels: string[] = [];
  let end = headerBytes;
  for (; query[end] !== 0; end += query[end]! + 1)
    labels.push(query.toString('latin1', end + 1, end + 1 + query[end]!));
  const found = zone[labels.join('.')];
  const records = Array.isArray(found) ? found.map(([host, port]) => record(host, port)) : [];
  const code = found === 'broken' ? 2 : found === undefined ? 3 : 0;
  const header = Buffer.alloc(headerBytes);
  query.copy(header, 0, 0, 2);
  header.writeUInt16BE(0x8180 | code, 2);
  header.writeUInt16BE(1, 4);
  header.writeUInt16BE(records.length, 6);
  return Buffer.concat([header, query.subarray(headerBytes, end + 5), ...records]);
}

function record(host: string, port: number): Buffer {
  const name = host.split('.').map((label) => Buffer.from(`${String.fromCharCode(label.length)}${label}`, 'latin1'));
  const target = Buffer.concat([...name, Buffer.of(0)]);
  const head = Buffer.alloc(18);
  // Compression pointer to the name in the question section.
  head.writeUInt16BE(0xc000 | headerBytes, 0);
  head.writeUInt16BE(srvType, 2);
  head.writeUInt16BE(1, 4);
  head.writeUInt16BE(6 + target.length, 10);
  head.writeUInt16BE(port, 16);
  return Buffer.concat([head, target]);
}
