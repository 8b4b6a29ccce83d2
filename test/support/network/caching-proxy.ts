/**
 * A proxy for one member that serves repeated reads from a cache, as an operator might deploy to
 * reduce load. Clients that use it get stale reads.
 */
import { once } from 'node:events';
import {
  type ClientHttp2Session,
  connect,
  createServer,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2';
import type { AddressInfo } from 'node:net';
import { kvService } from '@quorate/proto';

/** A cached response: headers, messages and trailers. */
interface Stored {
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  readonly trailers: IncomingHttpHeaders;
}

export class CachingProxy {
  readonly #server = createServer();
  readonly #member: ClientHttp2Session;
  /** Cached responses, keyed by request bytes. */
  readonly #cache = new Map<string, Stored>();

  private constructor(target: string) {
    this.#member = connect(`http://${target}`);
    this.#server.on('stream', (stream, headers) => {
      // The client may disconnect, or the member exit, at any time.
      const leave = (): void => stream.close();
      stream.on('error', leave);
      if (headers[':path'] === kvService.methods.range.path) this.#read(stream, headers).catch(leave);
      else this.#pass(stream, headers);
    });
  }

  /** Starts a proxy to `target`, a local `host:port`. */
  static async to(target: string): Promise<CachingProxy> {
    const proxy = new CachingProxy(target);
    proxy.#server.listen(0, '127.0.0.1');
    await once(proxy.#server, 'listening');
    return proxy;
  }

  /** The proxy's address, as `127.0.0.1:<port>`. */
  get endpoint(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#member.destroy();
    this.#server.close();
  }

  async #read(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): Promise<void> {
    const request = Buffer.concat(await stream.toArray());
    const name = request.toString('latin1');
    const stored = this.#cache.get(name) ?? (await this.#request(headers, request));
    this.#cache.set(name, stored);
    if (stream.closed || stream.destroyed) return;
    stream.respond(stored.headers, { waitForTrailers: true });
    stream.once('wantTrailers', () => stream.sendTrailers(stored.trailers));
    stream.end(stored.body);
  }

  async #request(headers: IncomingHttpHeaders, request: Buffer): Promise<Stored> {
    const call = this.#member.request(headers);
    call.end(request);
    const parts = [once(call, 'response'), call.toArray(), once(call, 'trailers')] as const;
    const [[responded], body, [trailers]] = await Promise.all(parts);
    return { headers: responded, body: Buffer.concat(body), trailers };
  }

  #pass(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    const call = this.#member.request(headers);
    let trailers: IncomingHttpHeaders = {};
    call.once('trailers', (given) => {
      trailers = given;
    });
    call.once('response', (given) => {
      if (stream.closed || stream.destroyed) return;
      stream.respond(given, { waitForTrailers: true });
      stream.once('wantTrailers', () => stream.sendTrailers(trailers));
      call.pipe(stream);
    });
    stream.pipe(call);
    stream.once('close', () => call.close());
    call.on('error', () => stream.close());
  }
}
