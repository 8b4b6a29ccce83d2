/** Test support: a gateway that serves test handlers on a local port. */

import { type IncomingMessage, type RequestOptions, request } from 'node:http';
import { type Clock, silentLogger } from '@quorate/base';
import { realClock } from '@quorate/base/testing';
import type { ByteBudget } from '../../budget/byte-budget.ts';
import { serveH2 } from '../../h2/grpc-server.ts';
import { Port } from '../../port.ts';
import { serveDefaults } from '../../server-options.ts';
import type { ServiceMethod } from '../../service.ts';
import { Gateway } from '../gateway.ts';

export interface Served {
  /** The listen address, as `127.0.0.1:<port>`. */
  readonly address: string;
  /** Starts a request and lets the caller write the body. */
  open(path: string, options?: RequestOptions): OpenRequest;
  /** Sends a request and reads the whole response. */
  ask(path: string, body?: string, headers?: Record<string, string>): Promise<{ status: number; text: string }>;
  close(): Promise<void>;
}

interface OpenRequest {
  send(text: string): void;
  end(): void;
  /** Aborts the connection. */
  destroy(): void;
  readonly response: Promise<IncomingMessage>;
}

export async function serveGateway(
  methods: readonly ServiceMethod[],
  receiveBytesMax = 10_000,
  budget?: ByteBudget,
  clock: Clock = realClock,
): Promise<Served> {
  const options = { clock, logger: silentLogger };
  const gateway = new Gateway(methods, { ...options, receiveBytesMax, budget });
  const port = await Port.listen({ ...options, clock: realClock, host: '127.0.0.1', port: 0 });
  const rpc = serveH2(methods, { ...serveDefaults, ...options, budget });
  port.serve({
    rpc,
    http: (request, response) => gateway.serve(request, response),
    webSocket: (request, socket, head) => gateway.upgrade(request, socket, head),
  });
  const address = `127.0.0.1:${port.number}`;
  const open = (path: string, requestOptions: RequestOptions = {}): OpenRequest => {
    const call = request(`http://${address}${path}`, { method: 'POST', agent: false, ...requestOptions });
    const response = new Promise<IncomingMessage>((resolve, reject) =>
      call.on('response', resolve).on('error', reject),
    );
    // Tests that disconnect never await the response.
    response.catch(() => {});
    return {
      response,
      send: (text) => void call.write(text),
      end: () => void call.end(),
      destroy: () => void call.destroy(),
    };
  };
  return {
    address,
    open,
    ask: async (path, body = '', headers = {}) => {
      const call = open(path, { headers });
      call.send(body);
      call.end();
      const response = await call.response;
      return { status: response.statusCode!, text: (await response.setEncoding('utf8').toArray()).join('') };
    },
    close: async () => {
      rpc.close();
      await port.close(0);
    },
  };
}
