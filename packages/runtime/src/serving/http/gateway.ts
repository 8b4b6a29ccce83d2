/** Connects the JSON gateway to the HTTP and WebSocket listeners of a port. */
import type { HttpListener, ServiceMethod, WebSocketListener } from '@quorate/rpc';
import { Gateway, type GatewayOptions } from '@quorate/rpc/gateway';

export interface GatewayListeners {
  /** Handles paths under `/v3/`. */
  readonly http: HttpListener;
  readonly webSocket: WebSocketListener;
}

/** Returns whether a URL belongs to the gateway. */
export function isGatewayPath(url = ''): boolean {
  return /^\/v3(?:beta)?\//.test(url);
}

export function gatewayListeners(methods: readonly ServiceMethod[], options: GatewayOptions): GatewayListeners {
  const gateway = new Gateway(methods, options);
  return {
    http: (request, response) => gateway.serve(request, response),
    webSocket: (request, socket, head) => {
      if (isGatewayPath(request.url)) gateway.upgrade(request, socket, head);
      else socket.end('HTTP/1.1 404 Not Found\r\n\r\n');
    },
  };
}
