/**
 * Tables of all RPCs with their paths, streaming modes and codecs. Transports, clients, the JSON
 * gateway and handler types are derived from them, without runtime reflection.
 */
import {
  authService,
  clusterService,
  electionService,
  healthService,
  kvService,
  leaseService,
  lockService,
  maintenanceService,
  peerService,
  serverReflectionService,
  watchService,
} from './gen/services.ts';
import type { AnyMethod, ServiceInfo } from './method-info.ts';

/** All public and internal services. */
export const services: {
  readonly auth: typeof authService;
  readonly cluster: typeof clusterService;
  readonly election: typeof electionService;
  readonly health: typeof healthService;
  readonly kv: typeof kvService;
  readonly lease: typeof leaseService;
  readonly lock: typeof lockService;
  readonly maintenance: typeof maintenanceService;
  readonly peer: typeof peerService;
  readonly reflection: typeof serverReflectionService;
  readonly watch: typeof watchService;
} = {
  auth: authService,
  cluster: clusterService,
  election: electionService,
  health: healthService,
  kv: kvService,
  lease: leaseService,
  lock: lockService,
  maintenance: maintenanceService,
  peer: peerService,
  reflection: serverReflectionService,
  watch: watchService,
};

/** All RPC methods by HTTP/2 path. */
export const methodsByPath: ReadonlyMap<string, AnyMethod> = new Map(
  Object.values<ServiceInfo>(services)
    .flatMap(({ methods }) => Object.values(methods))
    .map((method) => [method.path, method]),
);
