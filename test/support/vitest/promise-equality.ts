/**
 * Keeps `toEqual` from depending on which files a worker has run before. It sees no difference between
 * two promises, until a test uses async hooks: Node.js 20 then adds an ID property to every promise.
 */
import { expect } from 'vitest';

expect.addEqualityTesters([(a, b) => (a instanceof Promise && b instanceof Promise ? true : undefined)]);
