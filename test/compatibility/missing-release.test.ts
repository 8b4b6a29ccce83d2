/** A release that the upgrade tests need may be missing in a shallow clone, but not in CI. */
import { afterEach, expect, test, vi } from 'vitest';
import { releasedBuild, releasedLibrary } from '../support/upgrades/released.ts';

const missing = 'no-such-release';

afterEach(() => vi.unstubAllEnvs());

test('a missing release lets its tests skip', async () => {
  vi.stubEnv('QUORATE_REQUIRE_RELEASES', undefined);
  expect([releasedBuild(missing), await releasedLibrary(missing)]).toEqual([undefined, undefined]);
});

test('a missing release is an error with QUORATE_REQUIRE_RELEASES', async () => {
  vi.stubEnv('QUORATE_REQUIRE_RELEASES', '1');
  expect(() => releasedBuild(missing)).toThrow('git fetch --unshallow');
  await expect(releasedLibrary(missing)).rejects.toThrow('git fetch --unshallow');
});
