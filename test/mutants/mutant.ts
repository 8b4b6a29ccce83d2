/** Describes bugs as source replacements, and injects them while the sources are loaded. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** A small bug injected into the source, of a kind that real stores and Raft libraries have had. */
export interface Mutation {
  readonly id: string;
  /** Description of the bug and its effect. */
  readonly fault: string;
  /** Path relative to the repository root. */
  readonly file: string;
  /** Text that occurs exactly once in the file, and its replacement. */
  readonly from: string;
  readonly to: string;
  /** The position of `from`, which then need not be unique. */
  readonly offset?: number;
}

/** A mutation and the test that must detect it. */
export interface Mutant extends Mutation {
  /** A public report of a similar bug. `etcd 14370` refers to an issue in etcd-io/etcd. */
  readonly like?: string;
  /** The narrowest test that detects the bug. */
  readonly test: string;
}

/** A mutant in a list that supplies its file and a default test. */
export type Fault = Omit<Mutant, 'file' | 'test'> & Partial<Pick<Mutant, 'test'>>;

/** Builds the mutants for one file. `test` is the default for those that do not name their own. */
export function faultsIn(file: string, test: string, faults: readonly Fault[]): Mutant[] {
  return faults.map((fault) => ({ file, test, ...fault }));
}

/** Throws unless the mutation applies to the checkout at `root`. */
export function checkApplies(root: string, mutation: Mutation): void {
  mutated(mutation, readFileSync(join(root, mutation.file), 'utf8'));
}

/** A plugin for vite or rolldown that rewrites TypeScript sources. */
export interface SourcePlugin {
  readonly name: string;
  readonly enforce: 'pre';
  transform(source: string, path: string): string | undefined;
}

/** Returns a plugin that applies the active mutation, if there is one. */
export function mutationPlugin(root: string, active: () => Mutation | undefined): SourcePlugin {
  return {
    name: 'mutation',
    enforce: 'pre',
    transform(source, path) {
      const mutation = active();
      return mutation !== undefined && path === join(root, mutation.file) ? mutated(mutation, source) : undefined;
    },
  };
}

function mutated({ id, file, from, to, offset }: Mutation, source: string): string {
  if (offset !== undefined) {
    if (!source.startsWith(from, offset)) throw new Error(`${id}: ${file} has changed since the mutant was generated`);
    return source.slice(0, offset) + to + source.slice(offset + from.length);
  }
  const parts = source.split(from);
  if (parts.length === 2) return parts.join(to);
  throw new Error(`${id}: its text occurs ${parts.length - 1} times in ${file}; move it to the equivalent code`);
}
