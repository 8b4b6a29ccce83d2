/**
 * Creates lmdb stores without logging, metrics or a real clock, for tests that inspect the files.
 */
import { noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import type { BackendFactory } from '../backend.ts';
import { type LmdbFactoryOptions, lmdbBackendFactory } from '../lmdb/lmdb-factory.ts';

export function quietFactory(directory: string, options: Partial<LmdbFactoryOptions> = {}): BackendFactory {
  return lmdbBackendFactory({
    directory,
    clock: new ManualClock(),
    logger: silentLogger,
    meter: silentMeter,
    crash: noCrashPoints,
    ...options,
  });
}
