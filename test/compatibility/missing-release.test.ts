/** A release that the upgrade tests need may be missing in a shallow clone. */
import { expect, test } from 'vitest';
import { releasedBuild, releasedLibrary } from '../support/upgrades/released.ts';

const missing = 'no-such-release';

test('a missing release lets its tests skip', async () => {
  expect([releasedBuild(missing), await releasedLibrary(missing)]).toEqual([undefined, undefined]);
});
