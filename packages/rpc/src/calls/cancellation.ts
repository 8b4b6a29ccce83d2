/**
 * Notifies a handler that its call was canceled. The state lives on the call itself, which avoids a
 * second allocation per call.
 */
export interface CancellableCall {
  cancelled: boolean;
  /** Undefined until a listener is registered. */
  cancelListeners: (() => void)[] | undefined;
}

/** Registers a cancellation listener, or calls it immediately if the call is already canceled. */
export function listenForCancel(call: CancellableCall, fn: () => void): void {
  if (call.cancelled) fn();
  else if (call.cancelListeners === undefined) call.cancelListeners = [fn];
  else call.cancelListeners.push(fn);
}

/** Marks the call as canceled and notifies its listeners. Idempotent. */
export function cancelCall(call: CancellableCall): void {
  if (call.cancelled) return;
  call.cancelled = true;
  const listeners = call.cancelListeners ?? [];
  call.cancelListeners = undefined;
  for (const listener of listeners) listener();
}
