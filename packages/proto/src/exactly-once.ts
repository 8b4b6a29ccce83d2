/**
 * Describes the RPCs of exactly-once writes, an extension of the etcd API. A write with a request
 * ID has its own path, so a server that would ignore the ID responds with UNIMPLEMENTED instead of
 * executing it. The methods are not in `services`, so reflection and the gateway omit them.
 */
import { IdentifiedWrite, OpenSessionRequest, OpenSessionResponse, RequestId } from './gen/internalpb.ts';
import { kvService, leaseService } from './gen/services.ts';
import type { AnyMethod, MethodInfo } from './method-info.ts';
import { sizeDelimited } from './wire.ts';
import { Writer } from './writer.ts';

/** The variant of a write method that takes a request ID. */
export interface IdentifiedMethod extends MethodInfo<IdentifiedWrite, unknown, false, false> {
  /** The field of IdentifiedWrite that holds the request. */
  readonly property: Exclude<keyof IdentifiedWrite, 'requestId'>;
  /** The protobuf tag of that field. */
  readonly tag: number;
}

/** Maximum number of writes that one session can have in flight. */
export const sessionSlotsMax = 16_384;

const service = '/quoratepb.ExactlyOnce';
const requestIdTag = tagOf('requestId');
const { put, deleteRange, txn } = kvService.methods;
const { leaseGrant, leaseRevoke } = leaseService.methods;

export const openSessionMethod: MethodInfo<OpenSessionRequest, OpenSessionResponse, false, false> = {
  name: 'OpenSession',
  path: `${service}/OpenSession`,
  requestStream: false,
  responseStream: false,
  request: OpenSessionRequest,
  response: OpenSessionResponse,
  effect: 'write',
  access: 'users',
  hasKeys: false,
  learnerServes: 'none',
};

/** The methods that take a request ID, by the path of the etcd method that they extend. */
export const identifiedMethods: ReadonlyMap<string, IdentifiedMethod> = new Map(
  Object.entries({ put, deleteRange, txn, leaseGrant, leaseRevoke }).map(([name, method]) => {
    const property = name as IdentifiedMethod['property'];
    const path = `${service}/${method.name}`;
    return [method.path, { ...method, path, httpPaths: [], request: IdentifiedWrite, property, tag: tagOf(property) }];
  }),
);

/** All methods of the extension. */
export const exactlyOnceMethods: readonly AnyMethod[] = [openSessionMethod, ...identifiedMethods.values()];

/** Encodes an IdentifiedWrite from a request that is already encoded. */
export function encodeIdentifiedWrite({ tag }: IdentifiedMethod, id: RequestId, request: Buffer): Buffer {
  const idBytes = RequestId.size(id);
  const writer = new Writer(2 + sizeDelimited(idBytes) + sizeDelimited(request.length));
  writer.byte(requestIdTag);
  writer.uint32(idBytes);
  RequestId.write(id, writer);
  writer.byte(tag);
  writer.bytes(request);
  return writer.finish();
}

function tagOf(name: keyof IdentifiedWrite): number {
  return (IdentifiedWrite.fields.find(({ property }) => property === name)!.number << 3) | 2;
}
