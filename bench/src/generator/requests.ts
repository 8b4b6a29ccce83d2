/** Encodes requests in advance and reuses them, to keep the load generator's CPU use low. */
import {
  Compare,
  CompareCompareResult,
  CompareCompareTarget,
  PutRequest,
  RangeRequest,
  RequestOp,
  services,
  TxnRequest,
} from '@quorate/proto';

/**
 * Ranges read one key and are linearizable unless named serializable. Transactions compare the
 * key's version and read it. `txn-write` also puts the key, and `txn-mixed` does so 20% of the
 * time.
 */
export type PlainOperation = 'put' | 'range' | 'serializable-range' | 'txn-write' | 'txn-mixed';
/** Operations that only the Go load generator implements, in bench/go/load/workloads.go. */
export const goOperations = ['watch', 'stm-lock', 'compare-and-put', 'get-and-swap', 'pages'] as const;
export type GoOperation = (typeof goOperations)[number];
/** A plain operation, the workload of {@link kubernetesCallers}, or one of the Go generator's. */
export type Operation = PlainOperation | 'kubernetes' | GoOperation;

export function needsGo(operation: Operation): operation is GoOperation {
  return (goOperations as readonly string[]).includes(operation);
}

/** One in this many `txn-mixed` transactions is a write. */
const mixedWrites = 5;
/** Maximum total size of the pre-encoded requests. */
const requestBytesMax = 64 << 20;

/** Encodes requests for `keyCount` 8-byte keys, or for fewer keys if they would exceed 64 MiB. */
export function requests(load: {
  readonly operation: PlainOperation;
  readonly valueBytes: number;
  readonly keyCount: number;
}): { readonly path: string; readonly next: () => Buffer } {
  const value = Buffer.alloc(load.valueBytes, 'v');
  const count = Math.min(load.keyCount, Math.ceil(requestBytesMax / Math.max(1, load.valueBytes)));
  const encoded: Buffer[] = [];
  for (let i = 0; i < count; i++) {
    const key = Buffer.alloc(8);
    key.writeBigUInt64BE(BigInt(i));
    encoded.push(encode(load.operation, { key, value, at: i }));
  }
  let at = 0;
  return { path: pathOf(load.operation), next: () => encoded[at++ % encoded.length]! };
}

function pathOf(operation: PlainOperation): string {
  const { put, range, txn } = services.kv.methods;
  if (operation === 'put') return put.path;
  return operation === 'range' || operation === 'serializable-range' ? range.path : txn.path;
}

function encode(operation: PlainOperation, { key, value, at }: { key: Buffer; value: Buffer; at: number }): Buffer {
  switch (operation) {
    case 'put':
      return PutRequest.encode(PutRequest.create({ key, value }));
    case 'range':
    case 'serializable-range':
      return RangeRequest.encode(RangeRequest.create({ key, serializable: operation === 'serializable-range' }));
    case 'txn-write':
    case 'txn-mixed': {
      const writes = operation === 'txn-write' || at % mixedWrites === 0;
      const requestPut = PutRequest.create({ key, value });
      const requestRange = RangeRequest.create({ key });
      return TxnRequest.encode(
        TxnRequest.create({
          // This comparison holds for every key, including a missing one.
          compare: [
            Compare.create({
              result: CompareCompareResult.GREATER,
              target: CompareCompareTarget.VERSION,
              key,
              version: -1,
            }),
          ],
          success: [...(writes ? [RequestOp.create({ requestPut })] : []), RequestOp.create({ requestRange })],
        }),
      );
    }
  }
}
