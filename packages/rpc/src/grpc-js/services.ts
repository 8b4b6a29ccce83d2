/** Registers service methods on a grpc-js server, using only its public API. */
import type { Server, sendUnaryData } from '@grpc/grpc-js';
import { KvError } from '@quorate/proto';
import type { CallSettings } from '../server-options.ts';
import type { ServiceMethod } from '../service.ts';
import { GrpcJsCall, isLegacy, type NativeCall } from './call.ts';

/** The methods that are registered on one server, and their in-flight calls. */
export class GrpcJsServices {
  readonly #server: Server;
  readonly #options: CallSettings;
  readonly #paths: string[] = [];
  readonly #calls = new Set<GrpcJsCall>();
  #isStopped = false;
  #hasWarned = false;

  /** Registers `methods`. If the server already has one of them, throws and registers none. */
  constructor(server: Server, methods: readonly ServiceMethod[], options: CallSettings) {
    this.#server = server;
    this.#options = options;
    for (const method of methods) {
      const handler = (native: NativeCall, respond?: sendUnaryData<Buffer>): void =>
        this.#begin(method, native, respond);
      if (!server.register(method.path, handler, asIs, asIs, method.kind)) {
        this.unregister();
        throw new Error(`the server already has a handler for ${method.path}`);
      }
      this.#paths.push(method.path);
    }
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /**
   * Fails in-flight and future calls with UNAVAILABLE. The methods stay registered, because clients
   * do not fail over on UNIMPLEMENTED.
   */
  stop(): void {
    this.#isStopped = true;
    for (const call of this.#calls) call.abort(new KvError('stopped'));
  }

  unregister(): void {
    for (const path of this.#paths.splice(0)) this.#server.unregister(path);
  }

  #begin(method: ServiceMethod, native: NativeCall, respond: sendUnaryData<Buffer> | undefined): void {
    const call = new GrpcJsCall(method, native, respond, this.#options);
    if (isLegacy(native) && !this.#hasWarned) {
      this.#hasWarned = true;
      this.#options.logger.warn('grpc-js is older than 1.14 and hides client certificates; upgrade it');
    }
    if (this.#isStopped) {
      call.abort(new KvError('stopped'));
      return;
    }
    this.#calls.add(call);
    // Before 1.10, grpc-js does not emit `cancelled` for a call that completes.
    call.onFinish = () => this.#calls.delete(call);
    native.once('cancelled', () => {
      this.#calls.delete(call);
      call.close();
    });
    call.begin();
  }
}

function asIs(bytes: Buffer): Buffer {
  return bytes;
}
