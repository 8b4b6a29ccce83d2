export { Account, type BudgetSizes, ByteBudget } from './budget/byte-budget.ts';
export { CallMemory, callOverheadBytes, type ResponseMemory } from './budget/call-memory.ts';
export { Reservation, Share } from './budget/pool.ts';
export { CallGroup, type CallGroupOptions } from './calls/call-group.ts';
export { cancelCall, listenForCancel } from './calls/cancellation.ts';
export { RequestQueue } from './calls/request-queue.ts';
export { ServedCall } from './calls/served-call.ts';
export type { CallListener, ConnectOptions, Connector, NewConnection, RpcCall, RpcConnection } from './client-api.ts';
export { clientReserve, fileDescriptorLimit, internalReserve } from './descriptor-guard.ts';
export { okStatus, type RpcStatus, StatusError, toStatus } from './error-status.ts';
export { GrpcJsServices } from './grpc-js/services.ts';
export { serveGrpcJs } from './grpc-js/transport.ts';
export { clientVersionGuard, LeaderMonitor, learnerGuard } from './guards.ts';
export { connectH2 } from './h2/client/client-connection.ts';
export { h2Limits } from './h2/connection-limits.ts';
export { serveH2 } from './h2/grpc-server.ts';
export { HostNames } from './host-names.ts';
export { type HttpListener, type HttpRequest, type HttpResponse, peerOf, type WebSocketListener } from './http.ts';
export { type CallGuard, type InstrumentOptions, instrument, type StreamKeeper } from './instrument.ts';
export { ListenError } from './listen-error.ts';
export { Port, type PortOptions, type PortServices } from './port.ts';
export { reflectionMethods } from './reflection.ts';
export {
  type Admission,
  type CallSettings,
  type IncomingCall,
  type KeepaliveOptions,
  type RpcTransport,
  requestOverheadBytes,
  type ServeOptions,
  serveDefaults,
} from './server-options.ts';
export type {
  BidiHandler,
  ClientStream,
  ClientStreamHandler,
  Metadata,
  MethodKind,
  Reply,
  ServerCall,
  ServerStream,
  ServerStreamHandler,
  ServiceMethod,
  UnaryHandler,
} from './service.ts';
export { type HandlerOf, type HandlersOf, serviceHandlers, unknownMethodText } from './service-table.ts';
