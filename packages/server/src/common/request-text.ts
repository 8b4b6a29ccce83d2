/** Describes requests in log lines, with keys shown as truncated text. */
import type { LogFields } from '@quorate/base';
import {
  type Entry,
  EntryType,
  emptyBytes,
  InternalRaftRequest,
  type LeaseRevokeRequest,
  type PutRequest,
  type RequestOp,
  type TxnRequest,
} from '@quorate/proto';

const keyBytesMax = 100;

/** A key range. `rangeEnd` is empty for a single key. */
interface Keys {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}

export function keysText({ key, rangeEnd }: Keys): LogFields {
  return { key: keyText(key), rangeEnd: rangeEnd.length === 0 ? undefined : keyText(rangeEnd) };
}

/**
 * Describes the committed request that probably took longest to apply: a range delete if there is
 * one, otherwise the largest. Returns no fields if `entries` contains no request.
 */
export function slowestText(entries: readonly Entry[]): LogFields {
  let slowest: InternalRaftRequest | undefined;
  let weight = -1;
  for (const { type, data } of entries) {
    if (type !== EntryType.ENTRY_NORMAL || data.length === 0) continue;
    const request = InternalRaftRequest.decode(data);
    const isRange = (request.deleteRange?.rangeEnd.length ?? 0) > 0;
    const itsWeight = isRange ? Number.POSITIVE_INFINITY : data.length;
    if (itsWeight <= weight) continue;
    [slowest, weight] = [request, itsWeight];
  }
  return slowest === undefined ? {} : requestText(slowest);
}

/** Display names for request kinds whose field name is less readable. */
const names: Readonly<Partial<Record<string, string>>> = {
  deleteRange: 'delete',
  txn: 'transaction',
  leaseRevoke: 'lease revoke',
};

/** Describes a request of any kind, relying on field names being consistent across messages. */
function requestText({ header, ...kinds }: InternalRaftRequest): LogFields {
  const [kind, request] = Object.entries(kinds).find(([, request]) => request !== undefined) ?? [];
  if (kind === undefined) return {};
  const { key, rangeEnd = emptyBytes, value, id } = request as Partial<PutRequest & Keys & LeaseRevokeRequest>;
  return {
    request: names[kind] ?? kind,
    ...(kinds.txn === undefined ? {} : txnText(kinds.txn)),
    ...(key === undefined ? {} : keysText({ key, rangeEnd })),
    valueBytes: value?.length,
    lease: id,
    user: header?.username || undefined,
  };
}

function txnText({ success, failure }: TxnRequest): LogFields {
  const operations = [...success, ...failure];
  const first = operations.map(keysOf).find((keys) => keys !== undefined);
  return { operations: operations.length, ...(first === undefined ? {} : keysText(first)) };
}

function keysOf({ requestPut, requestDeleteRange, requestRange }: RequestOp): Keys | undefined {
  if (requestPut !== undefined) return { key: requestPut.key, rangeEnd: emptyBytes };
  return requestDeleteRange ?? requestRange;
}

function keyText(key: Buffer): string {
  const text = key.subarray(0, keyBytesMax).toString();
  return key.length > keyBytesMax ? `${text}… (${key.length} bytes)` : text;
}
