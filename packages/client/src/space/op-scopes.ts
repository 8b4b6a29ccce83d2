/**
 * Records where a lock or a job built a condition or an operation. Their keys lack the prefix of
 * their namespace, so a transaction in another namespace would apply them to other keys.
 */
import type { Compare, RequestOp } from '@quorate/proto';
import type { Scope } from '../calls/caller-access.ts';
import type { Space } from './space.ts';

/** Other copies of this library read it too. It is not enumerable, so that it does not affect equality. */
const scopeKey = Symbol.for('quorate.scope');

/** Returns undefined for a mock, and for a handle of 0.16.0 or older. */
export function scopeOfSpace(space: Space): Scope | undefined {
  return space.kv.scope?.();
}

/** Marks a new condition as belonging to `space`, and returns it. */
export function scopedCondition(space: Space, condition: Compare): Compare {
  return Object.defineProperty(condition, scopeKey, { value: scopeOfSpace(space) });
}

/** Marks new operations as belonging to `space`, and returns them. */
export function scopedOps(space: Space, ops: readonly RequestOp[]): readonly RequestOp[] {
  const value = scopeOfSpace(space);
  for (const op of ops) Object.defineProperty(requestIn(op)!, scopeKey, { value });
  return ops;
}

/** Returns the scope of a condition or of an operation's request, or undefined if the application built it. */
export function scopeOfMessage(message: object): Scope | undefined {
  return (message as { readonly [scopeKey]?: Scope })[scopeKey];
}

/** Returns the request of an operation, which a shallow copy of the operation shares. */
export function requestIn(op: RequestOp): object | undefined {
  return op.requestTxn ?? op.requestPut ?? op.requestDeleteRange ?? op.requestRange;
}
