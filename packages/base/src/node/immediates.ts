/**
 * Shields libraries that look up the global setImmediate at call time from a test runner's fake
 * timers.
 */
import { nodeImmediates as node } from './clock.ts';

/** Runs `fn`, and any immediates that it schedules, with the real Node.js functions installed. */
export function withNodeImmediates<T>(fn: () => T): T {
  const replaced = { setImmediate: globalThis.setImmediate, clearImmediate: globalThis.clearImmediate };
  if (replaced.setImmediate === node.setImmediate) return fn();
  const later = (task: () => void): NodeJS.Immediate => node.setImmediate(() => withNodeImmediates(task));
  Object.assign(globalThis, { ...node, setImmediate: later });
  try {
    return fn();
  } finally {
    Object.assign(globalThis, replaced);
  }
}
