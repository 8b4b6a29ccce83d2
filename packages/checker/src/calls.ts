/** A history of client operations: one record per call, from invocation to response. */
import type { Key } from '@quorate/base';

export type Call =
  | { readonly kind: 'put'; readonly key: Key; readonly value: string }
  | { readonly kind: 'delete'; readonly key: Key }
  | { readonly kind: 'get'; readonly key: Key; readonly serializable: boolean }
  /** Deletes all keys with the prefix `key`. `keys` lists those that may exist. */
  | { readonly kind: 'clear'; readonly key: Key; readonly keys?: readonly Key[] }
  /** Reads all keys with the prefix `key`. */
  | { readonly kind: 'list'; readonly key: Key; readonly keys?: readonly Key[]; readonly serializable: boolean }
  /** Atomically writes several keys with the prefix `key`, in this order. */
  | { readonly kind: 'fill'; readonly key: Key; readonly pairs: readonly (readonly [Key, string])[] }
  | {
      readonly kind: 'swap';
      readonly key: Key;
      readonly expectModRevision: number;
      /** The value that the caller read at that revision. Used only for display. */
      readonly expected?: string | undefined;
      readonly value: string;
    };

export type CallResult =
  | { readonly kind: 'put'; readonly revision: number }
  | { readonly kind: 'delete'; readonly revision: number; readonly deleted: number }
  | {
      readonly kind: 'get';
      readonly revision: number;
      readonly found: { readonly value: string; readonly modRevision: number } | undefined;
    }
  | { readonly kind: 'clear'; readonly revision: number; readonly deleted: readonly Key[] }
  | { readonly kind: 'list'; readonly revision: number; readonly found: readonly (readonly [Key, string])[] }
  | { readonly kind: 'fill'; readonly revision: number }
  | { readonly kind: 'swap'; readonly revision: number; readonly succeeded: boolean };

/** The cluster and member named in a response header. */
export interface Responder {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** How a call ended: it succeeded, it definitely had no effect, or the result is unknown. */
export type Outcome =
  | { readonly at: 'ok'; readonly result: CallResult; readonly from?: Responder }
  | { readonly at: 'refused'; readonly reason: string }
  | { readonly at: 'unknown' };

/** The client that made a call, and the endpoint that it used. */
export interface Caller {
  readonly client: number;
  readonly endpoint: string;
}

export interface Operation {
  readonly id: number;
  readonly call: Call;
  readonly caller: Caller | undefined;
  readonly invokeMs: number;
  /** Infinity if there was no response, since the call may take effect at any later time. */
  returnMs: number;
  outcome: Outcome;
}

/** A successful operation and its result. */
export interface CompletedOperation {
  readonly operation: Operation;
  readonly result: CallResult;
  readonly from: Responder | undefined;
}

export class History {
  readonly operations: Operation[] = [];

  begin(call: Call, nowMs: number, caller?: Caller): Operation {
    const operation: Operation = {
      id: this.operations.length,
      call,
      caller,
      invokeMs: nowMs,
      returnMs: Number.POSITIVE_INFINITY,
      outcome: { at: 'unknown' },
    };
    this.operations.push(operation);
    return operation;
  }

  end(operation: Operation, outcome: Outcome, nowMs: number): void {
    operation.outcome = outcome;
    if (outcome.at !== 'unknown') operation.returnMs = nowMs;
  }

  /** Number of successful operations. */
  get okCount(): number {
    return this.operations.filter((operation) => operation.outcome.at === 'ok').length;
  }

  completed(): CompletedOperation[] {
    return this.operations.flatMap((operation) => {
      const { outcome } = operation;
      return outcome.at === 'ok' ? [{ operation, result: outcome.result, from: outcome.from }] : [];
    });
  }
}

export function isSerializable({ call }: Operation): boolean {
  return 'serializable' in call && call.serializable;
}

/** Whether the operation modified the store at the revision in its result. */
export function wrote(result: CallResult): boolean {
  switch (result.kind) {
    case 'put':
    case 'fill':
      return true;
    case 'delete':
      return result.deleted > 0;
    case 'swap':
      return result.succeeded;
    case 'clear':
      return result.deleted.length > 0;
    case 'get':
    case 'list':
      return false;
  }
}
