/** Selects the load generator, and builds the one that uses etcd's Go client. */
import { buildGo, hasGo } from './go-program.ts';

/** Returns the requirement of the Go load generator that this host lacks, if any. */
export function missingForGo(): string | undefined {
  return hasGo() ? undefined : 'Go 1.26 or newer';
}

/**
 * Returns the command of the load generator that `--client` names, or undefined for the built-in
 * one. Throws if it is unknown or cannot be built.
 */
export function generatorOf(client: string): readonly string[] | undefined {
  if (client === 'own') return undefined;
  if (client !== 'go') throw new Error(`--client must be "own" or "go", not "${client}"`);
  const missing = missingForGo();
  if (missing !== undefined) throw new Error(`the Go load generator needs ${missing}`);
  return [buildGo('load')];
}
