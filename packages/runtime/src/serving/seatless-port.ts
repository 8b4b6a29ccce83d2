/**
 * Serves the client ports of a fleet's replica until it is a voter. Clients and load balancers are
 * turned away promptly, because the wait may never end.
 */
import type { Logger, Meter, Problems } from '@quorate/base';
import type { HttpListener, PortServices } from '@quorate/rpc';
import { isDashboardPath } from './http/dashboard.ts';
import { isGatewayPath } from './http/gateway.ts';
import { noSeatText, seatlessPortHealth } from './http/health-source.ts';
import { errorText } from './http/respond.ts';
import { type MetricsSource, makeRoutes } from './http/routes.ts';

export interface SeatlessPortOptions {
  readonly logger: Logger;
  readonly meter: Meter;
  readonly problems: Problems;
  readonly metrics: MetricsSource | undefined;
}

export class SeatlessPort {
  readonly services: PortServices;
  #member: PortServices | undefined;

  /** `guard` applies the port's rules for origins and host names. */
  constructor(options: SeatlessPortOptions, guard: (listener: HttpListener) => HttpListener) {
    const { client } = makeRoutes({ ...options, health: seatlessPortHealth(options.problems) });
    const http = guard((request, response) => {
      if (isGatewayPath(request.url) || isDashboardPath(request.url)) errorText(response, 503, noSeatText);
      else client(request, response);
    });
    this.services = {
      // Closing the connection makes gRPC clients fail over to another endpoint.
      rpc: {
        attach: (socket, ...rest) =>
          this.#member?.rpc ? this.#member.rpc.attach(socket, ...rest) : void socket.destroy(),
      },
      http: (request, response) => (this.#member?.http ?? http)(request, response),
      webSocket: (request, socket, head) =>
        this.#member?.webSocket ? this.#member.webSocket(request, socket, head) : void socket.destroy(),
    };
  }

  /** Passes all further connections and requests to the member's services. */
  handOver(services: PortServices): void {
    this.#member = services;
  }
}
