/**
 * Adjusts vitest's deep equality. The testers are registered once per process, because test files
 * share the list of testers and vitest tries each one on every value.
 */
import { expect } from 'vitest';

const done = Symbol.for('quorate: equality testers');

if (!(done in globalThis)) {
  Object.assign(globalThis, { [done]: true });
  expect.addEqualityTesters([
    // The default element-wise comparison takes seconds per megabyte.
    (a: unknown, b: unknown): boolean | undefined =>
      a instanceof Buffer && b instanceof Buffer ? a.equals(b) : undefined,
    // Promises are all equal by default, but Node.js 20 gives each an ID once an earlier file has used async hooks.
    (a: unknown, b: unknown): boolean | undefined => (a instanceof Promise && b instanceof Promise ? true : undefined),
  ]);
}
