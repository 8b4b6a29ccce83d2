/** A vitest pool that runs its workers on another Node.js version or at a lower priority. */
import { fork } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { env } from 'node:process';
import { ForksPoolWorker, type PoolRunnerInitializer } from 'vitest/node';

export interface NodeInstallation {
  /** The release line, such as `24`. Its latest version is installed. */
  readonly line: string;
  readonly program: string;
}

/** Returns the Node.js versions that `.ci/setup` installed, one directory per release line. */
export function otherNodes(): NodeInstallation[] {
  const directory = env['QUORATE_NODES'];
  if (directory === undefined || !existsSync(directory)) return [];
  return readdirSync(directory)
    .map((line) => ({ line, program: `${directory}/${line}/bin/node` }))
    .filter(({ program }) => existsSync(program));
}

export interface NodeOptions {
  /** Path of the `node` executable. */
  readonly program: string;
  /** Niceness to add to that of the test runner. Defaults to 0. */
  readonly nice?: number;
  /** Additional environment variables that Node.js reads at startup. */
  readonly env?: Readonly<Record<string, string>>;
}

/** Creates a pool whose workers run on the given `node`. */
export function processPool(name: string, node: NodeOptions): PoolRunnerInitializer {
  return { name, createPoolWorker: (options) => new NodeWorker(name, node, options) };
}

class NodeWorker extends ForksPoolWorker {
  override readonly name: string;
  readonly #node: NodeOptions;

  constructor(name: string, node: NodeOptions, options: ConstructorParameters<typeof ForksPoolWorker>[0]) {
    super(options);
    this.name = name;
    this.#node = node;
  }

  override async start(): Promise<void> {
    const { entrypoint, execArgv } = this;
    const env = { ...this.env, ...this.#node.env };
    const { program, nice = 0 } = this.#node;
    const child = fork(entrypoint, [], { execPath: program, env, execArgv, stdio: 'pipe', serialization: 'advanced' });
    // Set the priority immediately, because threads inherit it when they are created.
    setPriority(child.pid!, Math.min(getPriority() + nice, 19));
    // The base class forks a process only if none is set.
    Object.assign(this, { _fork: child });
    await super.start();
  }
}
