/** Fails a test that violates a `debugAssert`, even if the code under test catches the error. */
import { enableDebugAsserts } from '@quorate/base';
import { afterAll, afterEach } from 'vitest';

const violations: Error[] = [];
const disable = enableDebugAsserts((error) => violations.push(error));

function throwViolation(): void {
  const [first] = violations.splice(0);
  if (first !== undefined) throw first;
}

afterEach(throwViolation);
afterAll(() => {
  disable();
  throwViolation();
});
