/** Public names for the API's messages and constants, such as `EventType`. */
import {
  AlarmType as AlarmTypes,
  type Event,
  EventEventType,
  type KeyValue,
  type MethodInfo,
  type ResponseHeader,
  Status,
  type StatusCode as StatusNumber,
} from '@quorate/proto';
import type { CallOptions } from './call-options.ts';
import type { Caller } from './caller.ts';

/** The type of a watch event: `event.type === EventType.PUT`. */
export const EventType: { readonly PUT: 0; readonly DELETE: 1 } = EventEventType;
export type EventType = (typeof EventType)[keyof typeof EventType];

/** The type of an alarm. A member rejects some requests while an alarm is active. */
export const AlarmType: { readonly NONE: 0; readonly NOSPACE: 1; readonly CORRUPT: 2 } = AlarmTypes;
export type AlarmType = (typeof AlarmType)[keyof typeof AlarmType];

/** gRPC status codes: `error.status === StatusCode.UNAVAILABLE`. */
export const StatusCode: typeof Status = Status;
export type StatusCode = StatusNumber;

/**
 * A response whose header is always present. The header identifies the member and the store
 * revision; fields that the member omitted are 0. Only responses nested in a transaction lack one.
 */
export type ResponseWithHeader<Response> = Response & { header: ResponseHeader };

/**
 * Makes a unary call and types its response as having a header, which `Caller` fills in if missing.
 */
export function invoke<Request, Response>(
  caller: Caller,
  method: MethodInfo<Request, Response, false, false>,
  request: Partial<Request>,
  call?: CallOptions,
): Promise<ResponseWithHeader<Response>> {
  return caller.unary(method, request, call) as Promise<ResponseWithHeader<Response>>;
}

/** A watch event. For a delete, `kv` contains only the key and the revision. */
export interface WatchEvent extends Event {
  kv: KeyValue;
}
