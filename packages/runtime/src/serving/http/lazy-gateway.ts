/**
 * Loads the JSON gateway on its first request. Most members never get one, and start faster this
 * way.
 */

import type { HttpListener, ServiceMethod, WebSocketListener } from '@quorate/rpc';
import type { Gateway, GatewayOptions } from '@quorate/rpc/gateway';

export interface GatewayListeners {
  /** Handles paths under `/v3/`. */
  readonly http: HttpListener;
  readonly webSocket: WebSocketListener;
}

/** Returns whether a URL belongs to the gateway. */
export function isGatewayPath(url = ''): boolean {
  return /^\/v3(?:beta)?\//.test(url);
}

export function lazyGateway(methods: readonly ServiceMethod[], options: GatewayOptions): GatewayListeners {
  let loading: Promise<Gateway> | undefined;
  const load = (): Promise<Gateway> => {
    loading ??= import('@quorate/rpc/gateway').then(({ Gateway }) => new Gateway(methods, options));
    return loading;
  };
  return {
    http: (request, response) => void load().then((gateway) => gateway.serve(request, response)),
    webSocket: (request, socket, head) => {
      if (isGatewayPath(request.url)) void load().then((gateway) => gateway.upgrade(request, socket, head));
      else socket.end('HTTP/1.1 404 Not Found\r\n\r\n');
    },
  };
}
