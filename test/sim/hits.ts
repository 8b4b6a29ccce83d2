/** Reads the probes of the running process, and relates them to the workloads that ran. */

/** The indexes of the units that ran, for each file that is loaded and has probes. */
export type Hits = Readonly<Record<string, readonly number[]>>;

/** A unit of a file. Code at the top level, such as a constant, has none and stands for its whole file. */
export interface CodePoint {
  readonly file: string;
  readonly unit: number | undefined;
}

/** Returns what has run since the last call. */
export function takeHits(): Hits {
  const { __probes: probes = {} } = globalThis as { __probes?: Record<string, Uint8Array> };
  const hits: Record<string, number[]> = {};
  for (const [file, flags] of Object.entries(probes)) {
    hits[file] = [...flags.keys()].filter((unit) => flags[unit] === 1);
    flags.fill(0);
  }
  return hits;
}
