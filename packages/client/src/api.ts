/** Names for messages and constants of the API that programs need, such as `EventType`. */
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
import type { Caller, CallOptions } from './call.ts';

/** The kind of a change: `event.type === EventType.PUT`. */
export const EventType: { readonly PUT: 0; readonly DELETE: 1 } = EventEventType;
export type EventType = (typeof EventType)[keyof typeof EventType];

/** Why a member refuses requests. */
export const AlarmType: { readonly NONE: 0; readonly NOSPACE: 1; readonly CORRUPT: 2 } = AlarmTypes;
export type AlarmType = (typeof AlarmType)[keyof typeof AlarmType];

/** gRPC's statuses: `error.status === StatusCode.UNAVAILABLE`. */
export const StatusCode: typeof Status = Status;
export type StatusCode = StatusNumber;

/**
 * An answer of a member. All of them say from whom they come, and at which revision; only the parts
 * of a transaction do not. What a member leaves out is 0 in the header.
 */
export type ResponseWithHeader<Response> = Response & { header: ResponseHeader };

/** A call whose answer has a header: a caller fills in one that is missing. */
export function ask<Request, Response>(
  caller: Caller,
  method: MethodInfo<Request, Response, false, false>,
  request: Partial<Request>,
  call?: CallOptions,
): Promise<ResponseWithHeader<Response>> {
  return caller.unary(method, request, call) as Promise<ResponseWithHeader<Response>>;
}

/**
 * An event as watches give it: with the key, of which a delete has the name and the revision only.
 */
export interface WatchEvent extends Event {
  kv: KeyValue;
}
