/** Builds the Go programs in bench/go with the system's compiler. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../common/results.ts';

export function hasGo(): boolean {
  return spawnSync('go', ['version']).status === 0;
}

/**
 * Builds the module bench/go/`name`, or the single file bench/go/`name`.go, and returns the path of
 * the binary. Throws if the build fails.
 */
export function buildGo(name: string): string {
  const program = join(root, 'bench', 'dist', `go-${name}`);
  const source = join(root, 'bench', 'go', name);
  const isModule = existsSync(source);
  const build = spawnSync('go', ['build', '-trimpath', '-o', program, isModule ? '.' : `${source}.go`], {
    cwd: isModule ? source : root,
    env: { ...process.env, CGO_ENABLED: '0' },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  if (build.status !== 0) throw new Error(`failed to build bench/go/${name}`);
  return program;
}
