/**
 * Serves an embedded member through the application's own `@grpc/grpc-js` server.
 *
 * @module grpc
 */
import type { Server } from '@grpc/grpc-js';
import { GrpcJsServices } from '@quorate/rpc';
import type { Quorate } from './quorate.ts';

const added = new WeakMap<Server, GrpcJsServices>();

/**
 * Registers the etcd v3 services of `db` on `server`, whose credentials, interceptors and limits
 * apply to them. Callers are authenticated like clients of `listenClientUrls`. The health and
 * reflection services are left to the application.
 *
 * After `db` closes, its methods fail with UNAVAILABLE until another member is added. Throws if
 * `db` is closed or the server already has these services.
 *
 * @example
 * ```ts
 * const server = new Server({ interceptors });
 * addServices(server, db);
 * server.bindAsync('127.0.0.1:2379', credentials, onListening);
 * ```
 */
export function addServices(server: Server, db: Quorate): void {
  if (typeof server?.register !== 'function') throw new TypeError('server must be a Server of @grpc/grpc-js');
  if (typeof db?.serveThrough !== 'function') throw new TypeError('db must be an embedded member, from open()');
  db.serveThrough((methods, options) => {
    const previous = added.get(server);
    if (previous?.isStopped === true) previous.unregister();
    // The paths of exactly-once writes would bypass interceptors that guard etcd's.
    const etcdMethods = methods.filter(({ path }) => !/^\/(?:grpc\.health|quoratepb)\./.test(path));
    const services = new GrpcJsServices(server, etcdMethods, options);
    added.set(server, services);
    return services;
  });
}
