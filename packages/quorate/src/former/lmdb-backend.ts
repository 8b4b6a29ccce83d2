/** What a running process of 0.15.0 or older imports as `lmdb-backend` after an in-place upgrade. */
import { LmdbEngine as CurrentEngine, type LmdbOptions } from '@quorate/backend';
import * as lmdb from 'lmdb';

export class LmdbEngine extends CurrentEngine {
  constructor(options: LmdbOptions) {
    super(lmdb, options);
  }
}

export function bareStore(): object {
  return new lmdb.nativeAddon.Env();
}
