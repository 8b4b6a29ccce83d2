/**
 * Random numbers from the operating system, so that ids are unpredictable and members have
 * independent jitter.
 */
import { randomInt } from 'node:crypto';
import type { Random } from '@quorate/base';

export const nodeRandom: Random = {
  below: (bound) => randomInt(bound),
};
