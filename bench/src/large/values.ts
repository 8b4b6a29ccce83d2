/**
 * Generates the values of a large store, and a workload that overwrites them in scattered order.
 */
import { type Rows, storeKey, type Writing } from '../steady-writers.ts';

export interface StoredValues extends Rows {
  readonly meanBytes: number;
}

/** The stride is coprime with the row counts in use, so it visits every row once. */
const stride = 611_953;
/** This many writers sustain the target rate even when three members share two cores. */
const writers = 200;

/** Returns values between half of `valueBytes` and `valueBytes` long that total `totalBytes`. */
export function valuesOf(totalBytes: number, valueBytes: number): StoredValues {
  const bytes = Buffer.alloc(valueBytes, 'v');
  const half = Math.floor(valueBytes / 2);
  const meanBytes = (half + valueBytes) / 2;
  const valueAt = (number: number): Buffer => bytes.subarray(0, half + ((number * stride) % (valueBytes - half + 1)));
  return { count: Math.ceil(totalBytes / meanBytes), meanBytes, valueAt };
}

/** Returns rows [from, to) of a scattered order that defeats disk locality. */
export function scattered({ count, valueAt }: Rows, from: number, to: number): Rows {
  return { count: to - from, valueAt, rowAt: (i) => ((from + i) * stride) % count };
}

/** Returns a workload that overwrites values across the whole store at a fixed rate. */
export function overwriting({ count, meanBytes, valueAt }: StoredValues, mbPerSecond: number): Writing {
  let next = 0;
  return {
    writers,
    perSecond: (mbPerSecond * 1e6) / meanBytes,
    put: () => ({ key: storeKey((next++ * stride) % count), value: valueAt(next) }),
  };
}
