/**
 * Represents operations as plain data, so that sequences can be generated, shrunk and printed.
 * Values that depend on server state (revisions, server-assigned ids) are relative, and are
 * resolved when the operation runs.
 */

/** A key or value, with one character per byte. */
export type Text = string;

/** A revision relative to the one that the server last reported. */
export type RevisionRef =
  | { readonly at: 'none' }
  | { readonly at: 'current' | 'start' | 'compacted'; readonly plus: number }
  | { readonly at: 'absolute'; readonly revision: number };

/**
 * A reference to a lease. `named` is a client-chosen id from a fixed list. `picked` is the nth
 * server-assigned id, modulo their count.
 */
export type LeaseRef =
  | { readonly of: 'none' | 'unknown' }
  | { readonly of: 'named' | 'picked'; readonly index: number };

export interface Span {
  readonly key: Text;
  readonly end: Text;
}

export interface RangeOp extends Span {
  readonly kind: 'range';
  readonly revision: RevisionRef;
  readonly limit: number;
  readonly sortOrder: number;
  readonly sortTarget: number;
  readonly serializable: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  readonly minMod: RevisionRef;
  readonly maxMod: RevisionRef;
  readonly minCreate: RevisionRef;
  readonly maxCreate: RevisionRef;
}

export interface PutOp {
  readonly kind: 'put';
  readonly key: Text;
  readonly value: Text;
  readonly lease: LeaseRef;
  readonly prevKv: boolean;
  readonly ignoreValue: boolean;
  readonly ignoreLease: boolean;
}

export interface DeleteOp extends Span {
  readonly kind: 'delete';
  readonly prevKv: boolean;
}

/** The value that a comparison checks its target against. Its type may differ from the target's. */
export type Operand =
  | { readonly of: 'version'; readonly version: number }
  | { readonly of: 'create' | 'mod'; readonly revision: RevisionRef }
  | { readonly of: 'value'; readonly value: Text }
  | { readonly of: 'lease'; readonly lease: LeaseRef }
  | { readonly of: 'nothing' };

export interface Condition extends Span {
  readonly result: number;
  readonly target: number;
  readonly operand: Operand;
}

export interface TxnOp {
  readonly kind: 'txn';
  readonly compare: readonly Condition[];
  readonly success: readonly InnerOp[];
  readonly failure: readonly InnerOp[];
}

/** An operation inside a transaction. `empty` has no field set. */
export type InnerOp = RangeOp | PutOp | DeleteOp | TxnOp | { readonly kind: 'empty' };

export interface WatchOp extends Span {
  readonly kind: 'watch';
  readonly stream: number;
  readonly id: number;
  readonly start: RevisionRef;
  readonly filters: readonly number[];
  readonly prevKv: boolean;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
}

/** A request whose bytes are not a valid message for the method. */
interface MalformedOp {
  readonly kind: 'malformed';
  readonly method: string;
  readonly bytes: Text;
}

/** Non-blocking calls to the Lock and Election services. */
export type RecipeOp =
  | { readonly kind: 'lock'; readonly lease: LeaseRef }
  | { readonly kind: 'unlock' }
  | { readonly kind: 'campaign'; readonly lease: LeaseRef; readonly value: Text }
  | { readonly kind: 'leader' }
  /** `by` selects the leader key: that of the last campaign, a stale copy of it, or none. */
  | { readonly kind: 'proclaim'; readonly by: 'last' | 'stale' | 'none'; readonly value: Text }
  | { readonly kind: 'resign'; readonly by: 'last' | 'stale' | 'none' };

export type Operation =
  | RecipeOp
  | RangeOp
  | PutOp
  | DeleteOp
  | TxnOp
  | WatchOp
  | MalformedOp
  | { readonly kind: 'compact'; readonly revision: RevisionRef; readonly physical: boolean }
  | { readonly kind: 'big put'; readonly valueBytes: number }
  | { readonly kind: 'big txn'; readonly opsCount: number; readonly depth: number }
  | { readonly kind: 'grant'; readonly lease: LeaseRef; readonly ttl: number }
  | { readonly kind: 'revoke'; readonly lease: LeaseRef }
  | { readonly kind: 'keep alive'; readonly lease: LeaseRef }
  | { readonly kind: 'time to live'; readonly lease: LeaseRef; readonly keys: boolean }
  | { readonly kind: 'leases' }
  | { readonly kind: 'unwatch'; readonly stream: number; readonly watch: number }
  | { readonly kind: 'progress'; readonly stream: number }
  | { readonly kind: 'hash'; readonly revision: RevisionRef }
  | { readonly kind: 'status' }
  | { readonly kind: 'members'; readonly linearizable: boolean }
  | {
      readonly kind: 'alarm';
      readonly action: number;
      readonly member: 'own' | 'none' | 'unknown';
      readonly alarm: number;
    }
  | { readonly kind: 'move leader'; readonly target: 'own' | 'none' | 'unknown' }
  | { readonly kind: 'unknown method'; readonly path: string };

/** A sequence of operations. Operations removed by shrinking are undefined. */
export interface Sequence {
  /**
   * Whether to wait for all watch events before the next operation, so that the batching of events
   * into responses can be compared too.
   */
  readonly waitsForEvents: boolean;
  readonly operations: readonly (Operation | undefined)[];
}

/** Client-chosen lease ids as unsigned 64-bit integers: small, large and negative. */
export const namedLeases: readonly bigint[] = [7n, 0x7fff_ffff_ffff_fffen, 0xffff_ffff_ffff_fff0n, 4_611_686n];
/** A lease id that is never granted. */
export const unknownLease = 424_242n;
/** A member id that is not in the cluster. */
export const unknownMember = 99n;

/** `--max-txn-ops` for both servers, small enough for sequences to reach it. */
export const txnOpsMax = 12;
/** `--max-request-bytes` for both servers. */
export const requestBytesMax: number = 64 * 1024;
