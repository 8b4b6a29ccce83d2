/**
 * Makes vitest compare buffers with `Buffer.equals`. Its default element-wise comparison takes
 * seconds per megabyte. The tester is registered once per process, because test files share the
 * list of testers and vitest tries each one on every value.
 */
import { expect } from 'vitest';

const done = Symbol.for('quorate: bytes are compared as bytes');

if (!(done in globalThis)) {
  Object.assign(globalThis, { [done]: true });
  expect.addEqualityTesters([
    (a: unknown, b: unknown): boolean | undefined =>
      a instanceof Buffer && b instanceof Buffer ? a.equals(b) : undefined,
  ]);
}
