/** Populates a member with many keys, using concurrent callers. */
import { PutRequest, RequestOp, services, TxnRequest } from '@quorate/proto';
import { Connection } from './connection.ts';

export interface Filling {
  readonly endpoint: string;
  /**
   * Writes the keys numbered [from, to) in a scattered order, which defeats locality in the store.
   */
  readonly from: number;
  readonly to: number;
  /** Number of puts. Defaults to the number of keys; further puts overwrite keys. */
  readonly count?: number;
  readonly valueBytes: number;
  /** Puts per transaction. By default, each put is a separate request. */
  readonly putsPerTxn?: number;
  /** Number of concurrent requests. Defaults to 500. */
  readonly callers?: number;
}

const connectionCount = 20;
/**
 * This stride is coprime with round key counts, so it visits every key once, each far from the
 * previous one.
 */
const stride = 611_953;

/** Returns the 32-byte key with this number. */
export function keyOf(number: number): Buffer {
  return Buffer.from(`key/${String(number).padStart(28, '0')}`);
}

/** Returns the key of put number `put`, among the keys numbered [from, to). */
export function scatteredKey(put: number, from: number, to: number): Buffer {
  return keyOf(from + ((put * stride) % (to - from)));
}

/** Writes the keys and resolves once all puts are acknowledged. Rejects if one fails. */
export async function fill(filling: Filling): Promise<void> {
  const { endpoint, from, to, count = to - from, valueBytes, putsPerTxn = 1, callers = 500 } = filling;
  const connections = await Promise.all(Array.from({ length: connectionCount }, () => Connection.open(endpoint)));
  const { put, txn } = services.kv.methods;
  const value = Buffer.alloc(valueBytes, 'v');
  let next = 0;
  let running = callers;
  try {
    await new Promise<void>((resolve, reject) => {
      const issue = (connection: Connection): void => {
        if (next >= count) {
          if (--running === 0) resolve();
          return;
        }
        const size = Math.min(putsPerTxn, count - next);
        const puts = Array.from({ length: size }, () =>
          PutRequest.create({ key: scatteredKey(next++, from, to), value }),
        );
        const [path, request] =
          putsPerTxn === 1
            ? [put.path, PutRequest.encode(puts[0]!)]
            : [txn.path, TxnRequest.encode(TxnRequest.create({ success: puts.map(requestOf) }))];
        connection.call(path, request, (succeeded) => {
          if (!succeeded) reject(new Error('a put failed while populating the store'));
          else issue(connection);
        });
      };
      for (let i = 0; i < callers; i++) issue(connections[i % connectionCount]!);
    });
  } finally {
    for (const connection of connections) connection.close();
  }
}

function requestOf(requestPut: PutRequest): RequestOp {
  return RequestOp.create({ requestPut });
}
