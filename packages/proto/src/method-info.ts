/** The types of the generated service tables and file descriptors. */
import type { Codec } from './codec.ts';

/** Metadata of an RPC, declared in proto/methods.json. */
interface MethodMetadata {
  /**
   * Whether the method reads or writes. `byRequest` means that only some requests are read-only.
   */
  readonly effect: 'read' | 'write' | 'byRequest';
  /**
   * Who may call the method when authentication is enabled. `readers`, `writers` and
   * `readersAndWriters` require those permissions on the requested keys. `byRequest` means that it
   * depends on the request.
   */
  readonly access: 'anyone' | 'users' | 'readers' | 'writers' | 'readersAndWriters' | 'root' | 'byRequest';
  /** Whether requests or responses contain keys, which a namespace must prefix. */
  readonly hasKeys: boolean;
  /** Which requests a learner serves. `serializable` means only serializable reads. */
  readonly learnerServes: 'all' | 'serializable' | 'none';
  /** Whether a call with a single request may wait indefinitely, as for a lock. Default: false. */
  readonly parks?: boolean;
}

/** Describes an RPC method. */
export interface MethodInfo<Request, Response, RequestStream extends boolean, ResponseStream extends boolean>
  extends MethodMetadata {
  /** Name in the .proto file, such as `LeaseGrant`. */
  readonly name: string;
  /** HTTP/2 path, such as `/etcdserverpb.Lease/LeaseGrant`. */
  readonly path: string;
  readonly requestStream: RequestStream;
  readonly responseStream: ResponseStream;
  readonly request: Codec<Request>;
  readonly response: Codec<Response>;
  /** POST paths in the JSON gateway, such as `/v3/lease/grant`. */
  readonly httpPaths?: readonly string[];
}

/** An RPC method with any message types. */
export type AnyMethod = MethodInfo<unknown, unknown, boolean, boolean>;

/** A service's fully qualified name and its methods, keyed by lower camel case name. */
export interface ServiceInfo {
  readonly name: string;
  readonly methods: Readonly<Record<string, AnyMethod>>;
}

/** The request type of a method. */
export type RequestOf<M> = M extends MethodInfo<infer Request, infer _Response, boolean, boolean> ? Request : never;
/** The response type of a method. */
export type ResponseOf<M> = M extends MethodInfo<infer _Request, infer Response, boolean, boolean> ? Response : never;

/** A .proto file as served by gRPC server reflection. */
export interface FileDescriptor {
  /** File name, such as `rpc.proto`. */
  readonly name: string;
  /** Package name, such as `etcdserverpb`. */
  readonly package: string;
  /** Names of the top-level services, messages and enums. */
  readonly declares: readonly string[];
  /** Names of the imported files. */
  readonly imports: readonly string[];
  /** The base64-encoded FileDescriptorProto. */
  readonly base64: string;
}
