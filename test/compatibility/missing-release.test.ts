/** A release that the upgrade tests need may be missing in a shallow clone. */
import { expect, test } from 'vitest';
import { releasedBuild } from '../support/upgrades/released.ts';

test('a missing release lets its tests skip', () => {
  expect(releasedBuild('no-such-release')).toBeUndefined();
});
