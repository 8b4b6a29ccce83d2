/** A small bug injected into the source, of a kind that real stores and Raft libraries have had. */
export interface Mutant {
  readonly id: string;
  /** Description of the bug and its effect. */
  readonly fault: string;
  /** A public report of a similar bug. `etcd 14370` refers to an issue in etcd-io/etcd. */
  readonly like?: string;
  readonly file: string;
  /** Text that occurs exactly once in the file, and its replacement. */
  readonly from: string;
  readonly to: string;
  /** The narrowest test that detects the bug. */
  readonly test: string;
}

/** A mutant in a list that supplies its file and a default test. */
export type Fault = Omit<Mutant, 'file' | 'test'> & Partial<Pick<Mutant, 'test'>>;

/** Builds the mutants for one file. `test` is the default for those that do not name their own. */
export function faultsIn(file: string, test: string, faults: readonly Fault[]): Mutant[] {
  return faults.map((fault) => ({ file, test, ...fault }));
}

/** Returns the source with the mutation applied. Throws unless `from` occurs exactly once. */
export function mutated({ id, file, from, to }: Mutant, source: string): string {
  const [before, after, ...more] = source.split(from);
  if (before === undefined || after === undefined || more.length > 0) {
    const count = source.split(from).length - 1;
    throw new Error(`mutant ${id}: its text stands ${count} times in ${file}; give the fault its new place`);
  }
  return before + to + after;
}
