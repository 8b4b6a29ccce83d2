/** The client-only entry point, which loads no server code. */

export type {
  CallEnd,
  CallListener,
  ConnectOptions,
  Connector,
  ProxyAddress,
  RpcCall,
  RpcCallOptions,
  RpcConnection,
  SecureOptions,
} from './client-api.ts';
export type { RpcStatus } from './error-status.ts';
export { connectH2 } from './h2/client/client-connection.ts';
export { type H2Limits, h2Limits } from './h2/connection-limits.ts';
export { HostNames } from './host-names.ts';
export {
  clientTrust,
  h2ClientContexts,
  h2ConnectOptions,
  hasCertificate,
  perTrustPeriod,
  readTlsFile,
} from './tls/index.ts';
