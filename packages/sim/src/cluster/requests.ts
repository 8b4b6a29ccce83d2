/**
 * Sends requests to a member's services, below the client and its retries. It tracks the open ones,
 * because a running member must eventually respond to each.
 */
import { type MemberId, silentMeter } from '@quorate/base';
import { KvError, type KvErrorCode, type MethodInfo, type MoveLeaderResponse, services } from '@quorate/proto';
import type { CallGroup, Metadata, ServiceMethod } from '@quorate/rpc';
import { guardedMethods, type Member, memberServices, OwnMetadata } from '@quorate/server';
import { type Caller, DirectCall } from './direct-call.ts';
import { getOrInsert } from './maps.ts';
import { probeKey } from './member-calls.ts';
import type { SimMember } from './sim-member.ts';

/** `down`: the request was not sent. `crashed`: the member died before it responded. */
export type RequestError = KvErrorCode | 'down' | 'crashed' | 'other';

export type Result<Response> =
  | { readonly response: Response; readonly error?: undefined }
  | { readonly response?: undefined; readonly error: RequestError };

type AnyMethod<Request, Response> = MethodInfo<Request, Response, boolean, boolean>;

export const rootMetadata: Metadata = new OwnMetadata();

/** A key that does not exist. Deleting it goes through the log, but needs no space. */
export const probe: { readonly key: Buffer } = { key: probeKey };

/** Errors after which a request may still have taken effect, or may yet do so. */
const ambiguous = /^(timeout|leaderChanged$|stopped$|crashed$|other$)/;

/** The calls to a member take turns on this many connections, which compete for its byte budget. */
const connectionCount = 3;

export function isAmbiguous(error: RequestError): boolean {
  return ambiguous.test(error);
}

export class Requests {
  readonly #open = new Set<{ readonly host: SimMember; readonly path: string }>();
  readonly #handlers = new WeakMap<Member, Map<string, ServiceMethod>>();
  readonly #connections = new WeakMap<Member, CallGroup[]>();
  #isRotating = true;

  /** Describes the oldest request that is still open, if any. */
  get missingResponse(): string | undefined {
    for (const { host, path } of this.#open) return `a response from ${host.name} to ${path}`;
    return undefined;
  }

  /** Resolves with the first response. A paused member receives the request when it resumes. */
  send<Request, Response>(
    host: SimMember,
    method: AnyMethod<Request, Response>,
    request: Partial<Request>,
    metadata: Metadata = rootMetadata,
  ): Promise<Result<Response>> {
    return new Promise((resolve) => {
      const open = { host, path: method.path };
      this.#open.add(open);
      this.stream(host, method, request, metadata, (result) => {
        this.#open.delete(open);
        resolve(result);
        return false;
      });
    });
  }

  /** Makes the calls that `start` opens synchronously share one connection, like those of one handle. */
  onOneConnection<T>(start: () => T): T {
    this.#isRotating = false;
    const result = start();
    this.#isRotating = true;
    return result;
  }

  /** Asks `host` to transfer its leadership. */
  moveLeader(host: SimMember, targetID: MemberId): Promise<Result<MoveLeaderResponse>> {
    return this.send(host, services.maintenance.methods.moveLeader, { targetID });
  }

  /**
   * Calls `receive` with each response until it returns false, and with the error that ends the
   * call. Returns a function that cancels the call.
   */
  stream<Request, Response>(
    host: SimMember,
    method: AnyMethod<Request, Response>,
    request: Partial<Request>,
    metadata: Metadata,
    receive: (result: Result<Response>) => boolean,
  ): () => void {
    if (host.running === undefined) {
      receive({ error: 'down' });
      return () => {};
    }
    let isOpen = true;
    const cancel = (): void => {
      isOpen = false;
      call.leave();
    };
    const deliver = (result: Result<Response>): boolean => {
      if (isOpen && (!receive(result) || result.error !== undefined)) cancel();
      return true;
    };
    const call = this.open(host, method, metadata, {
      receive: (response) => deliver({ response }),
      ended: (error) => deliver({ error: error instanceof KvError ? error.code : 'other' }),
    });
    host.process!.onDeath(() => deliver({ error: 'crashed' }));
    call.request(method.request.create(request));
    return cancel;
  }

  /** Opens a call to a running member, without sending a request. */
  open<Request, Response>(
    host: SimMember,
    method: AnyMethod<Request, Response>,
    metadata: Metadata,
    caller: Caller<Response>,
  ): DirectCall<Request, Response> {
    const member = host.running!;
    const handler = this.#handlerOf(host, member, method.path);
    return new DirectCall(this.#nextConnection(host, member), handler, metadata, host, caller);
  }

  #nextConnection(host: SimMember, member: Member): CallGroup {
    const groups = getOrInsert(this.#connections, member, () => []);
    if (!this.#isRotating && groups.length > 0) return groups[0]!;
    const group =
      groups.length < connectionCount
        ? host.calls!.connect(host.clock.forProcess(host.process!.guard))
        : groups.shift()!;
    groups.push(group);
    return group;
  }

  #handlerOf(host: SimMember, member: Member, path: string): ServiceMethod {
    const handlers = getOrInsert(
      this.#handlers,
      member,
      () => new Map(memberServices(member).map((one) => [one.path, one])),
    );
    if (!handlers.has(path)) {
      // The methods of exactly-once writes exist only behind the guards of the client port.
      const options = { clock: host.clock.forProcess(host.process!.guard), meter: silentMeter, guards: [] };
      const guarded = guardedMethods(member, [...handlers.values()], options);
      guarded.stop();
      for (const method of guarded.methods) if (!handlers.has(method.path)) handlers.set(method.path, method);
    }
    return handlers.get(path)!;
  }
}
