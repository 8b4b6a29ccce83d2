/** What clients asked of a cluster: one record per call, from invocation to return. */
import type { Key } from '@quorate/base';

export type Call =
  | { readonly kind: 'put'; readonly key: Key; readonly value: string }
  | { readonly kind: 'delete'; readonly key: Key }
  | { readonly kind: 'get'; readonly key: Key; readonly serializable: boolean }
  /** Deletes all keys that begin with `key`; `keys` are those that there may be. */
  | { readonly kind: 'clear'; readonly key: Key; readonly keys?: readonly Key[] }
  /** Reads all keys that begin with `key`. */
  | { readonly kind: 'list'; readonly key: Key; readonly keys?: readonly Key[]; readonly serializable: boolean }
  /** Writes several keys that begin with `key` at once, in this order. */
  | { readonly kind: 'fill'; readonly key: Key; readonly pairs: readonly (readonly [Key, string])[] }
  | {
      readonly kind: 'swap';
      readonly key: Key;
      readonly expectModRevision: number;
      /** What the caller had read at that revision; only for those who print the call. */
      readonly expected?: string | undefined;
      readonly value: string;
    };

export type Answer =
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

/** Who answered, as the answer says. */
export interface Answerer {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** The end of a call: with an answer, certainly without effect, or unknown. */
export type Outcome =
  | { readonly at: 'ok'; readonly answer: Answer; readonly from?: Answerer }
  | { readonly at: 'refused'; readonly reason: string }
  | { readonly at: 'unknown' };

/** Who called, and whom. */
export interface Caller {
  readonly client: number;
  readonly endpoint: string;
}

export interface Operation {
  readonly id: number;
  readonly call: Call;
  readonly caller: Caller | undefined;
  readonly invokeMs: number;
  /** Infinity without an answer: the call may take effect at any later time. */
  returnMs: number;
  outcome: Outcome;
}

/** An operation with its answer. */
export interface Answered {
  readonly operation: Operation;
  readonly answer: Answer;
  readonly from: Answerer | undefined;
}

export class History {
  readonly operations: Operation[] = [];
  /** Calls that met their member in the middle of an entry that takes long. */
  metEntryCount = 0;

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

  /** How many ended with an answer. */
  get okCount(): number {
    return this.operations.filter((operation) => operation.outcome.at === 'ok').length;
  }

  answered(): Answered[] {
    return this.operations.flatMap((operation) => {
      const { outcome } = operation;
      return outcome.at === 'ok' ? [{ operation, answer: outcome.answer, from: outcome.from }] : [];
    });
  }
}

export function isSerializable({ call }: Operation): boolean {
  return 'serializable' in call && call.serializable;
}

/** Whether the answer says that something was changed, at its revision. */
export function wrote(answer: Answer): boolean {
  switch (answer.kind) {
    case 'put':
    case 'fill':
      return true;
    case 'delete':
      return answer.deleted > 0;
    case 'swap':
      return answer.succeeded;
    case 'clear':
      return answer.deleted.length > 0;
    case 'get':
    case 'list':
      return false;
  }
}
