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
}

/** An entry of the catalog. It has a `test`, `violates` or both, which say what should detect it. */
export interface Bug extends Mutation {
  /** A public report of a similar bug. `etcd 14370` refers to an issue in etcd-io/etcd. */
  readonly like?: string;
  /** The narrowest test that detects the bug. */
  readonly test?: string;
  /** Includes the bug in the simulator's score. Safety bugs give wrong results, and liveness bugs prevent progress. */
  readonly violates?: 'safety' | 'liveness';
  /** Whether the bug affects only clusters with local reads, which the simulator then turns on. */
  readonly needsLocalReads?: true;
}

/** What a detector reports about one bug. */
export interface Finding {
  readonly isFound: boolean;
  /** The failure, or what the bug has survived. */
  readonly text: string;
}

/** Builds the bugs of one file. `test` is the default for those that do not name their own. */
export function bugsIn(file: string, test: string, bugs: readonly Omit<Bug, 'file'>[]): Bug[] {
  return bugs.map((bug) => ({ file, test, ...bug }));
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

function mutated({ id, file, from, to }: Mutation, source: string): string {
  const parts = source.split(from);
  if (parts.length === 2) return parts.join(to);
  throw new Error(`${id}: its text occurs ${parts.length - 1} times in ${file}; move it to the equivalent code`);
}
