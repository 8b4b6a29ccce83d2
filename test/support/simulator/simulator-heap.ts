/**
 * Every simulated member allocates megabytes of buffers at startup, so V8 would run a full
 * collection for nearly every seed. Avoiding those runs about 20% more seeds per CPU second.
 */
import { setFlagsFromString } from 'node:v8';

/** Makes buffers count toward the limit that `--initial-old-space-size` raises. Needs V8 13. */
export function tuneSimulatorHeap(): void {
  if (Number.parseInt(process.versions.v8, 10) >= 13) setFlagsFromString('--external-memory-accounted-in-global-limit');
}
