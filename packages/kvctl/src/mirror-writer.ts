/**
 * Writes the changes of `make-mirror` to the destination cluster, in transactions of bounded size.
 */
import type { RequestOp, TxnRequest } from '@quorate/proto';

/** The KV API of the destination cluster. */
interface Destination {
  txn(request: Partial<TxnRequest>): Promise<unknown>;
}

/**
 * Transaction size limit, well below the default request limit of 1.5 MiB. A larger change is sent
 * alone.
 */
const txnBytesMax = 512 * 1024;

export class MirrorWriter {
  readonly #kv: Destination;
  readonly #opsMax: number;
  #written = 0;

  constructor(kv: Destination, opsMax: number) {
    this.#kv = kv;
    this.#opsMax = opsMax;
  }

  /** Number of changes written so far. */
  get written(): number {
    return this.#written;
  }

  /**
   * Writes changes to distinct keys in order, in one transaction if they fit. Rejects as soon as an
   * outcome is unknown, because a retry could overwrite a newer value with an older one.
   */
  async write(ops: readonly RequestOp[]): Promise<void> {
    for (let from = 0; from < ops.length; ) {
      const to = this.#end(ops, from);
      await this.#kv.txn({ success: ops.slice(from, to) });
      this.#written += to - from;
      from = to;
    }
  }

  /** Returns the exclusive end index of the transaction that starts at `from`. */
  #end(ops: readonly RequestOp[], from: number): number {
    let bytes = 0;
    let to = from;
    while (to < ops.length && to - from < this.#opsMax) {
      bytes += sizeOf(ops[to]!);
      if (bytes > txnBytesMax && to > from) break;
      to += 1;
    }
    return to;
  }
}

function sizeOf({ requestPut, requestDeleteRange }: RequestOp): number {
  return (
    (requestPut === undefined ? 0 : requestPut.key.length + requestPut.value.length) +
    (requestDeleteRange?.key.length ?? 0)
  );
}
