/** Bugs in `include`, which commits jobs and conditions with a transaction: duplicate jobs, and writes without a lock. */
import { type Bug, bugsIn } from '../bug.ts';

const test = 'packages/client/src/values/included.test.ts';

export const include: readonly Bug[] = [
  ...bugsIn('packages/client/src/values/included.ts', test, [
    {
      id: 'included-conditions-dropped',
      violates: 'safety',
      fault: 'The commit leaves out the included conditions, so it succeeds under a lost lock or claim.',
      from: 'compare: [...compare, ...this.#conditions],',
      to: 'compare,',
    },
  ]),
  ...bugsIn('packages/client/src/values/attempt.ts', test, [
    {
      id: 'included-ops-survive-a-conflict',
      violates: 'safety',
      fault: 'All attempts of a call share what they include, so a commit also adds the jobs of those that conflicted.',
      from: 'this.#reads = new ReadSet(this.#reader);',
      to: `this.#reads = new ReadSet(this.#reader);
    this.#included = reading[Symbol.for('included')] ??= new Included(scopeOfSpace(space));`,
    },
  ]),
];
